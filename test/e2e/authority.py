"""Certificate authority for TLS tests. Needs openssl."""
import os
import subprocess
import tempfile


class Authority:
    """A CA and its certificates in a temporary directory, which `folder.cleanup()` deletes."""

    def __init__(self, name="ca"):
        self.folder = tempfile.TemporaryDirectory(prefix="holdfast-tls-")
        self.certificate = self.file("ca.pem")
        self.sh("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
                "-addext", "keyUsage=critical,keyCertSign,cRLSign",  # Python 3.13 demands it
                "-subj", f"/CN={name}", "-keyout", self.file("ca.key"), "-out", self.certificate)

    def file(self, name):
        return os.path.join(self.folder.name, name)

    def sh(self, *arguments):
        subprocess.run(["openssl", *arguments], check=True, capture_output=True, cwd=self.folder.name)

    def issue(self, name, names="IP:127.0.0.1,DNS:localhost", usage="serverAuth,clientAuth",
              kind=("ec", "-pkeyopt", "ec_paramgen_curve:P-256"), subject=None):
        """Returns the paths of a new certificate and of its key."""
        with open(self.file("extensions"), "w") as f:
            f.write(f"subjectAltName={names}\nextendedKeyUsage={usage}\n")
        self.sh("req", "-newkey", *kind, "-nodes", "-subj", subject or f"/CN={name}",
                "-keyout", self.file(f"{name}.key"), "-out", self.file(f"{name}.csr"))
        self.sh("x509", "-req", "-in", self.file(f"{name}.csr"), "-CA", self.certificate, "-CAkey",
                self.file("ca.key"), "-CAcreateserial", "-days", "2", "-extfile", self.file("extensions"),
                "-out", self.file(f"{name}.pem"))
        return self.file(f"{name}.pem"), self.file(f"{name}.key")

    def ca(self, *arguments):
        self.sh("ca", "-batch", "-config", "ca.conf", "-keyfile", "ca.key", "-cert", "ca.pem", *arguments)

    def forget(self):
        """Empties the database of `openssl ca`."""
        open(self.file("index.txt"), "w").close()
        with open(self.file("ca.conf"), "w") as f:
            f.write("[ca]\ndefault_ca=d\n[d]\ndatabase=index.txt\ndefault_md=sha256\ndefault_crl_days=2\n"
                    "rand_serial=yes\npolicy=p\n[p]\ncommonName=supplied\n")

    def expire(self, name):
        """Replaces the certificate by one that has expired."""
        self.forget()
        self.ca("-in", f"{name}.csr", "-startdate", "20200101000000Z", "-enddate", "20200102000000Z",
                "-notext", "-outdir", ".", "-out", f"{name}.pem")

    def revoke(self, name):
        """Returns the path of a revocation list with that certificate, in DER format."""
        self.forget()
        self.ca("-revoke", f"{name}.pem")
        self.ca("-gencrl", "-out", "crl.pem")
        self.sh("crl", "-in", "crl.pem", "-outform", "DER", "-out", "crl.der")
        return self.file("crl.der")
