"""Makes an OCI image archive without a container engine. Docker, Podman and skopeo can load it.

The image contains the binaries, CA certificates and a few files in /etc. Paths, ports, command and working directory
are those of etcd's image, so it can replace that one."""
import hashlib
import json
import pathlib

from . import libraries
from .build import ETCD_VERSION, PROGRAMS, ROOT, Files, compress, date, fail, git

CERTIFICATES = pathlib.Path("/usr/share/ca-certificates/mozilla")
ETC = {
    # Debian's ids, and the unprivileged user of the "distroless" images, on which etcd's image is based.
    "passwd": "root:x:0:0:root:/root:/sbin/nologin\n"
              "nobody:x:65534:65534:nobody:/nonexistent:/sbin/nologin\n"
              "nonroot:x:65532:65532:nonroot:/home/nonroot:/sbin/nologin\n",
    "group": "root:x:0:\nnogroup:x:65534:\nnonroot:x:65532:\n",
}


def layer_of(build):
    layer = Files()
    for name, etcd_name in PROGRAMS.items():
        layer.add(f"/usr/local/bin/{name}", build.program(name), mode=0o755)
        layer.add(f"/usr/local/bin/{etcd_name}", symlink=name)
    layer.add("/usr/share/doc/holdfast/LICENSE", (ROOT / "LICENSE").read_bytes())
    layer.add("/usr/share/doc/holdfast/LICENSES-OF-LIBRARIES", libraries.licenses(build))
    layer.add("/usr/share/doc/holdfast/holdfast.spdx.json", libraries.bill_of_materials(build))  # for security scanners
    layer.add("/usr/share/doc/ca-certificates/copyright", pathlib.Path("/usr/share/doc/ca-certificates/copyright").read_bytes())
    certificates = sorted(CERTIFICATES.glob("*.crt"))
    if not certificates:
        fail(f"no certificates in {CERTIFICATES}: install ca-certificates")
    layer.add("/etc/ssl/certs/ca-certificates.crt", b"".join(file.read_bytes() for file in certificates))
    for name, text in ETC.items():
        layer.add(f"/etc/{name}", text.encode())
    layer.add("/tmp", mode=0o1777)
    layer.add("/var/etcd", mode=0o755)
    layer.add("/var/lib/etcd", mode=0o1777)  # for any user ID; a new volume inherits the mode, and the data directory is private
    return layer.tar()


def configuration(architecture, version, revision, created, layer_digest):
    labels = {"title": "holdfast", "description": "etcd, rewritten in C++", "version": version, "licenses": "Apache-2.0",
              "revision": revision, "created": created}
    return {
        "architecture": architecture,
        "os": "linux",
        "created": created,
        "config": {
            "Cmd": ["/usr/local/bin/etcd"],
            "Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
            "ExposedPorts": {"2379/tcp": {}, "2380/tcp": {}},
            "Labels": {f"org.opencontainers.image.{name}": value for name, value in labels.items() if value},
            "StopSignal": "SIGTERM",
            # etcd's image declares none, but 0.1.0's did. Docker Compose keeps an anonymous volume only if the new image declares it too.
            "Volumes": {"/var/lib/etcd": {}},
            "WorkingDir": "/var/lib/etcd/",
        },
        "rootfs": {"type": "layers", "diff_ids": [layer_digest]},
        "history": [{"created": created, "created_by": "tools/release"}],
    }


class Archive:
    """Writes an OCI image layout as a tar file. It also contains the manifest.json for container engines without OCI
    support."""

    def __init__(self):
        self.files = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}'}

    def add_blob(self, kind, content):
        """Adds a blob and returns its descriptor."""
        digest = hashlib.sha256(content).hexdigest()
        self.files[f"blobs/sha256/{digest}"] = content
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{digest}", "size": len(content)}

    def add_image(self, names, config, layer):
        """`names` are pairs of name and tag."""
        config = self.add_blob("config.v1+json", to_json(config))
        layer = self.add_blob("layer.v1.tar+gzip", layer)
        manifest = self.add_blob("manifest.v1+json", to_json({
            "schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "config": config,
            "layers": [layer]}))
        manifests = [{**manifest, "annotations": {"io.containerd.image.name": f"docker.io/library/{name}:{tag}",
                                                  "org.opencontainers.image.ref.name": tag}} for name, tag in names]
        self.files["index.json"] = to_json({
            "schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": manifests})
        path = {descriptor["digest"]: "blobs/" + descriptor["digest"].replace(":", "/") for descriptor in (config, layer)}
        self.files["manifest.json"] = to_json([{
            "Config": path[config["digest"]], "RepoTags": [f"{name}:{tag}" for name, tag in names],
            "Layers": [path[layer["digest"]]]}])

    def tar(self):
        files = Files()
        for path, content in self.files.items():
            files.add(path, content)
        return files.tar()


def to_json(value):
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode()


def image_of(build):
    layer = layer_of(build)
    config = configuration(build.architecture, build.version, git("rev-parse", "HEAD"), f"{date():%Y-%m-%dT%H:%M:%SZ}",
                           "sha256:" + hashlib.sha256(layer).hexdigest())
    archive = Archive()
    archive.add_image([("holdfast", build.version), ("etcd", ETCD_VERSION)], config, compress(layer))
    return archive.tar()
