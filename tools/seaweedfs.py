"""SeaweedFS runs an S3 server with the bucket "bucket", for tests and benchmarks."""
import json
import pathlib
import socket
import subprocess
import time
import urllib.request

from free_ports import free_ports

WEED = pathlib.Path(__file__).resolve().parents[1] / "build/seaweedfs/bin/weed"
MISSING = "no SeaweedFS: `make test-long backup` installs it with micromamba"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret/+"}


class SeaweedFS:
    def __init__(self, folder, s3_address="127.0.0.1"):
        folder, self.s3_address = pathlib.Path(folder), s3_address
        key = dict(zip(("accessKey", "secretKey"), CREDENTIALS.values()))
        (folder / "s3.json").write_text(json.dumps({"identities": [{"name": "a", "actions": ["Admin"], "credentials": [key]}]}))
        names = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")]
        ports = dict(zip(names, free_ports(len(names))))
        self.port, self.filer_port, self.log = ports["s3.port"], ports["filer.port"], folder / "log"
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(
                [WEED, "server", "-s3", f"-dir={folder}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.config=s3.json", "-s3.port.iceberg=0",
                 "-s3.domainName=localhost", "-volume.max=50", "-master.telemetry=false", f"-s3.ip.bind={s3_address}",
                 *(f"-{name}={port}" for name, port in ports.items())], cwd=folder, stdout=log, stderr=log)

    def __enter__(self):
        for _ in range(600):
            try:
                socket.create_connection((self.s3_address, self.port)).close()
                self.plant("other")
                return self
            except OSError:
                time.sleep(0.2)
        self.__exit__()
        raise TimeoutError(self.log.read_text())

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def plant(self, name):
        """Makes an empty object."""
        url = f"http://127.0.0.1:{self.filer_port}/buckets/bucket/{name}"
        urllib.request.urlopen(urllib.request.Request(url, b"", method="PUT")).close()
