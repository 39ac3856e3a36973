"""Runs MinIO, rclone, moto, SeaweedFS and Azurite on loopback, each with a bucket named "bucket"."""
import base64
import contextlib
import hashlib
import hmac
import os
import pathlib
import subprocess
import urllib.parse

import harness
import seaweedfs
from cluster_harness import harness_wait
from free_ports import free_ports

BUILD = pathlib.Path(__file__).resolve().parents[2] / "build"
USER, SECRET = "holdfast", "secret/+secret"
KEY = base64.b64encode(b"k" * 32).decode()


def curl(method, url, *flags):
    """Returns the response with its headers, or nothing after an error."""
    done = subprocess.run(["curl", "-sfi", "--noproxy", "*", "-m", "30", "-X", method, *flags, url], capture_output=True)
    return done.stdout.decode(errors="replace") if done.returncode == 0 else ""


class Bucket:
    def __init__(self, port, user=USER, secret=SECRET):
        self.port, self.endpoint = port, f"http://127.0.0.1:{port}"
        self.credentials = {"AWS_ACCESS_KEY_ID": user, "AWS_SECRET_ACCESS_KEY": secret}

    def url(self, prefix, port=None):
        return f"s3://bucket/{prefix}?endpoint=http://127.0.0.1:{port or self.port}"

    def request(self, method, target, body=""):
        return curl(method, f"{self.endpoint}/bucket{target}", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", ":".join(self.credentials.values()),
                    "-H", f"x-amz-content-sha256: {hashlib.sha256(body.encode()).hexdigest()}", "-H", "content-type: text/xml", "-d", body)

    def create(self):
        return self.request("PUT", "")

    def listing(self, prefix):
        return self.request("GET", f"?list-type=2&prefix={prefix}")


class Container:
    credentials = {"AZURE_STORAGE_KEY": KEY}

    def __init__(self, port):
        self.port, self.endpoint = port, f"http://127.0.0.1:{port}/{USER}"
        fields = {"sp": "rwdlc", "ss": "b", "srt": "sco", "st": "", "se": "2099-01-01T00:00:00Z", "sip": "", "spr": "", "sv": "2019-12-12"}
        fields["sig"] = base64.b64encode(hmac.digest(base64.b64decode(KEY), "\n".join([USER, *fields.values(), ""]).encode(), "sha256"))
        self.sas = urllib.parse.urlencode({name: value for name, value in fields.items() if value})

    def url(self, prefix, port=None):
        return f"azure://{USER}/bucket/{prefix}?endpoint=http://127.0.0.1:{port or self.port}/{USER}"

    def create(self):
        return curl("PUT", f"{self.endpoint}/bucket?restype=container&{self.sas}")

    def listing(self, prefix):
        return curl("GET", f"{self.endpoint}/bucket?restype=container&comp=list&prefix={prefix}&{self.sas}")


@contextlib.contextmanager
def serve(kind, folder, command, **variables):
    port, = free_ports(1)
    name, *arguments = command.format(port=port).split()
    program, log, bucket = BUILD / name, pathlib.Path(folder, "log"), kind(port)
    harness.require(program.exists(), f"no {program.name}: `make test-long backup` installs it")
    harness.require(harness.have("curl"), "needs curl")
    variables.update(HOME=folder, PATH=f"{program.parent}:{os.environ['PATH']}")
    with log.open("w") as output, subprocess.Popen([program, *arguments], cwd=folder, env=variables, stdout=output, stderr=output) as process:
        try:
            harness_wait(bucket.create, 120, log.read_text)
            yield bucket
        finally:
            process.kill()


def minio(folder):
    return serve(Bucket, folder, "minio/bin/minio server data --address=127.0.0.1:{port}", MINIO_ROOT_USER=USER, MINIO_ROOT_PASSWORD=SECRET,
                 MINIO_KMS_SECRET_KEY=f"backups:{KEY}", MINIO_BROWSER="off", MINIO_UPDATE="off")


def rclone(folder):
    return serve(Bucket, folder, f"rclone/bin/rclone serve s3 . --addr=127.0.0.1:{{port}} --auth-key={USER},{SECRET}")


def moto(folder):
    return serve(Bucket, folder, "../.venv/bin/moto_server -H 127.0.0.1 -p {port}")


def azurite(folder):
    return serve(Container, folder, "azurite-3.38/bin/azurite-blob --blobPort {port} --disableTelemetry", AZURITE_ACCOUNTS=f"{USER}:{KEY}")


@contextlib.contextmanager
def seaweed(folder):
    harness.require(seaweedfs.WEED.exists(), seaweedfs.MISSING)
    harness.require(harness.have("curl"), "needs curl")
    with seaweedfs.SeaweedFS(folder) as weed:
        yield Bucket(weed.port, *seaweedfs.CREDENTIALS.values())
