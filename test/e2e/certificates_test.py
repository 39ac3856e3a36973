"""Gives a table of certificates to a member and to the command line client. Holdfast must accept exactly those that
etcd accepts, so the same tests run on etcd. TLS-18 TLS-19 TLS-20"""
import http.client
import os
import socket
import ssl
import subprocess
import tempfile
import unittest

import harness
from cluster_harness import harness_wait

CA = "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign\n"
NAME = "subjectAltName=IP:127.0.0.1,DNS:a.test\n"
BOTH = "extendedKeyUsage=serverAuth,clientAuth\n"
EC = ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]


class Certificate:
    """Makes the files NAME.pem and NAME.key in the current directory."""
    count = 0

    def __init__(self, extensions, issuer=None, subject=None, like=None, kind=EC, serial=None, options=()):
        """`like` gives its subject and its key."""
        Certificate.count += 1
        name = f"c{Certificate.count}"
        self.subject = like.subject if like and not subject else subject or name
        self.pem, self.key = name + ".pem", like.key if like else name + ".key"
        with open("extensions", "w") as f:
            f.write(extensions)
        key = ["-key", self.key] if like else ["-newkey", *kind, "-nodes", "-keyout", self.key]
        signer = ["-CA", issuer.pem, "-CAkey", issuer.key] if issuer else ["-signkey", self.key]
        for words in (["req", "-new", *key, "-subj", "/CN=" + self.subject, "-out", "request"],
                      ["x509", "-req", "-in", "request", *(["-extfile", "extensions"] if extensions else []), *signer,
                       "-set_serial", str(serial or Certificate.count), *options, "-out", self.pem]):
            subprocess.run(["openssl", *words], check=True, capture_output=True)


def in_the_past():
    """Returns the options for an expired certificate. OpenSSL has dates since 3.4, and then refuses negative days."""
    has_dates = "-not_after" in subprocess.run(["openssl", "x509", "-help"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout
    return ["-not_before", "20200101000000Z", "-not_after", "20200102000000Z"] if has_dates else ["-days", "-1"]


def joined(certificates):
    """Returns the name of a file with all of them."""
    with tempfile.NamedTemporaryFile("w", dir=".", delete=False) as out:
        for certificate in certificates:
            with open(certificate.pem) as f:
                out.write(f.read())
    return out.name


def chain(*extensions, **leaf_options):
    """Returns the trusted certificates and the sent ones. The extensions begin with the root's."""
    certificates = [Certificate(extensions[0])]
    for each in extensions[1:-1]:
        certificates.append(Certificate(each, certificates[-1]))
    certificates.append(Certificate(extensions[-1], certificates[-1], **leaf_options))
    return certificates[:1], certificates[:0:-1]


def renewed_ca(**first_options):
    old = Certificate(CA, **first_options)
    return old, Certificate(CA, like=old), [Certificate(NAME + "authorityKeyIdentifier=keyid,issuer:always", old)]


def cases():
    """Yields a name, whether it is valid, the trusted certificates and the sent ones."""
    for extension, valid in (
            (BOTH, True), ("keyUsage=keyEncipherment,dataEncipherment", True), ("keyUsage=critical,cRLSign", True),
            ("nsCertType=server", True), ("nsCertType=email", True), ("extendedKeyUsage=anyExtendedKeyUsage", True),
            ("basicConstraints=CA:TRUE", True), ("1.2.3.4=DER:0500", True), ("certificatePolicies=critical,1.2.3", True),
            ("extendedKeyUsage=codeSigning", False), ("1.2.3.4=critical,DER:0500", False),
            ("nsCertType=critical,server,client", False)):
        yield "leaf: " + extension, valid, *chain(CA, NAME + extension)
    for extension, valid in (
            (CA, True), ("basicConstraints=CA:TRUE", True), (CA + "extendedKeyUsage=anyExtendedKeyUsage", True),
            (CA + "nsCertType=emailCA", True), (CA + "nameConstraints=critical,permitted;DNS:test", True),
            (CA + "extendedKeyUsage=emailProtection", False), ("basicConstraints=CA:FALSE", False),
            ("keyUsage=keyCertSign", False), ("basicConstraints=CA:TRUE\nkeyUsage=digitalSignature", False),
            (CA + "nameConstraints=permitted;DNS:other", False), (CA + "1.2.3.4=critical,DER:0500", False),
            (CA + "nameConstraints=excluded;IP:127.0.0.0/255.0.0.0", False)):
        yield "root: " + extension, valid, *chain(extension, NAME)
        yield "intermediate: " + extension, valid, *chain(CA, extension, NAME)
    for constraint, name, valid in (
            ("excluded;DNS:etcd.test", "DNS:*.test", False), ("excluded;DNS:etcd.test", "DNS:etcd.test.", False),
            ("excluded;DNS:etcd.test", "DNS:notetcd.test", True), ("permitted;DNS:.a.test", "DNS:b.a.test", False),
            ("excluded;URI:b.test", "URI:spiffe://c.b.test/d", False), ("permitted;URI:b.test", "URI:spiffe://c.b.test:1/d", True),
            ("permitted;email:b.test", "email:a@c.b.test", True), ("permitted;email:a@b.test", "email:c@b.test", False),
            ("permitted;IP:127.0.0.0/255.0.0.0", "IP:127.1.2.3", True), ("permitted;IP:127.0.0.0/255.0.0.0", "IP:::1", False)):
        yield f"{name} under {constraint}", valid, *chain(CA + "nameConstraints=" + constraint, f"{NAME.strip()},{name}")
    yield "unreadable names", False, *chain(CA, CA + "2.5.29.17=DER:0500", NAME)
    yield "unreadable key usage", False, *chain(CA, "basicConstraints=CA:TRUE\n2.5.29.15=DER:0500", NAME)
    root = Certificate(CA)
    middle = Certificate(CA, root, kind=[*EC[:2], "ec_paramgen_curve:secp256k1"])
    yield "CA with secp256k1", False, [root], [Certificate(NAME, middle), middle]
    yield "path too long", False, *chain("basicConstraints=CA:TRUE,pathlen:0", CA, NAME)
    yield "longest path", True, *chain("basicConstraints=CA:TRUE,pathlen:1", CA, NAME)
    policy = "certificatePolicies=1.2.3\n"
    demanding = CA + policy + "policyConstraints=requireExplicitPolicy:0"
    yield "required policy", True, *chain(CA, demanding, NAME + policy)
    yield "missing policy", False, *chain(CA, demanding, NAME)
    mapping = demanding + "\npolicyMappings=1.2.3:1.2.4"
    yield "mapped policy", True, *chain(CA, mapping, NAME + "certificatePolicies=1.2.4")
    yield "policy before its mapping", False, *chain(CA, mapping, NAME + policy)
    yield "repeated policy", False, *chain(CA, NAME + "certificatePolicies=1.2.3,1.2.3")
    yield "negative serial number", False, *chain(CA, NAME, serial=-1)
    yield "CA flag in BER", False, *chain(CA, "2.5.29.19=DER:3003010101", NAME)
    yield "length in BER", False, *chain(CA, NAME + "2.5.29.19=DER:3081030101ff")
    yield "malformed URI", False, *chain(CA, NAME.strip() + ",URI:spiffe://a.test/%zz")
    yield "mask with a gap", False, *chain(CA, CA + "nameConstraints=permitted;IP:127.0.0.0/255.0.255.0", NAME)
    roots, sent = chain(CA, NAME)
    yield "an unused certificate is malformed", False, roots, [*sent, Certificate("2.5.29.19=DER:3081030101ff")]
    root = Certificate(CA, kind=["rsa:1024"])
    for salt in 32, 20:
        pss = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", f"rsa_pss_saltlen:{salt}"]
        yield f"RSA-PSS with {salt} bytes of salt", salt == 32, [root], [Certificate(NAME, root, options=pss)]
    yield "SHA-1", False, *chain(CA, NAME, options=["-sha1"])
    yield "expired", False, *chain(CA, NAME, options=in_the_past())
    yield "RSA with 1024 bits", True, *chain(CA, NAME, kind=["rsa:1024"])
    yield "Ed25519", True, *chain(CA, NAME, kind=["ed25519"])
    yield "Ed448", False, *chain(CA, NAME, kind=["ed448"])
    roots, (leaf, middle) = chain(CA, CA, NAME)
    yield "intermediate is missing", False, roots, [leaf]
    roots, (leaf, middle) = chain(CA, CA, NAME)
    yield "others are sent too", True, roots, [leaf, Certificate(CA), *roots, middle]
    _, (leaf, middle) = chain(CA, CA, NAME)
    yield "only the intermediate is trusted", True, [middle], [leaf]
    _, sent = chain(CA, NAME)
    yield "only the leaf is trusted", True, sent, sent
    roots, sent = chain(CA, NAME)
    yield "the root is sent, but not trusted", False, [Certificate(CA)], sent + roots
    roots, sent = chain(CA, NAME)
    yield "another CA of that name", False, [Certificate(CA, subject=roots[0].subject)], sent + roots
    roots, sent = chain(CA, NAME + "authorityKeyIdentifier=none")
    yield "two CAs of one name", True, [Certificate(CA, subject=roots[0].subject), *roots], sent
    _, new, sent = renewed_ca()
    yield "renewed CA", True, [new], sent
    old, new, sent = renewed_ca(options=in_the_past())
    yield "expired and renewed CA", True, [old, new], sent
    old, _, sent = renewed_ca(options=in_the_past())
    yield "expired CA", False, [old], sent
    root = Certificate(CA, options=["-sha1"])
    yield "root with SHA-1", True, [root], [Certificate(NAME, root), root]


def context_with(side, sent):
    context = ssl.SSLContext(side)
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(joined(sent), sent[0].key)
    return context


def setUpModule():
    global CASES
    harness.require(harness.have("openssl"), "openssl is not installed")
    directory = tempfile.TemporaryDirectory(prefix="holdfast-tls-")
    unittest.addModuleCleanup(directory.cleanup)
    unittest.addModuleCleanup(os.chdir, os.getcwd())
    os.chdir(directory.name)
    CASES = list(cases())


class Certificates:
    """Its subclasses choose the `server` and the `client`."""

    def setUp(self):
        harness.require(self.server, harness.NO_ETCD)

    def test_of_clients(self):
        own = Certificate(NAME)
        trusted = joined(certificate for _, _, roots, _ in CASES for certificate in roots)
        server = harness.Server(self.server, "--cert-file", own.pem, "--key-file", own.key, "--trusted-ca-file", trusted)
        server.url = server.url.replace("http:", "https:")
        self.addCleanup(server.close)
        server.launch()

        def accepts(sent):
            connection = http.client.HTTPSConnection("127.0.0.1", server.client_port, timeout=60,
                                                     context=context_with(ssl.PROTOCOL_TLS_CLIENT, sent))
            try:
                connection.request("GET", "/version")
                return bool(connection.getresponse())
            except (OSError, http.client.HTTPException):
                return False
            finally:
                connection.close()
        harness_wait(lambda: accepts(CASES[0][3]), 60, server.log, None)
        self.assertEqual([name for name, valid, _, sent in CASES if accepts(sent) != valid], [])

    def client_accepts(self, roots, sent, host="127.0.0.1", **variables):
        context = context_with(ssl.PROTOCOL_TLS_SERVER, sent)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.settimeout(60)
            port = listener.getsockname()[1]
            # The proxy's variable lets any name lead to the listener.
            client = subprocess.Popen(
                [self.client, f"--endpoints=https://{host}:{port}", *(["--cacert", joined(roots)] if roots else []),
                 "--dial-timeout=60s", "--command-timeout=60s", "get", "k"], stderr=subprocess.DEVNULL,
                env={"HTTPS_PROXY": f"http://127.0.0.1:{port}", **variables})
            try:
                with listener.accept()[0] as connection:
                    connection.settimeout(60)
                    if host != "127.0.0.1":
                        self.assertIn(f"CONNECT {host}:{port} ".encode(), connection.recv(4096))
                        connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
                    context.wrap_socket(connection, server_side=True).close()
                return True
            except (ssl.SSLError, ConnectionError):
                return False
            finally:
                client.kill()
                client.wait()

    def test_of_servers(self):
        self.assertEqual([name for name, valid, *files in CASES if self.client_accepts(*files) != valid], [])

    # TLS-21
    def test_authorities_of_the_system(self):
        (root,), sent = chain(CA, NAME)
        directory = tempfile.mkdtemp(dir=".")
        os.link(root.pem, os.path.join(directory, "any-name"))
        self.assertTrue(self.client_accepts([], sent, SSL_CERT_DIR=f"/no/such/folder:{directory}"))
        self.assertTrue(self.client_accepts([], sent, SSL_CERT_FILE=root.pem))
        with open(root.pem) as whole, open(os.path.join(directory, "bundle"), "w") as bundle:
            text = whole.read()
            bundle.write(text[:200] + "\n" + text)
        self.assertTrue(self.client_accepts([], sent, SSL_CERT_FILE=bundle.name))
        self.assertFalse(self.client_accepts([], sent))

    def test_key_usage_of_a_server_with_tls_1_2(self):
        (root,), (own,) = chain(CA, NAME + "keyUsage=keyEncipherment,dataEncipherment")
        server = harness.Server(self.server, "--cert-file", own.pem, "--key-file", own.key, "--tls-max-version=TLS1.2")
        server.url = server.url.replace("http:", "https:")
        self.addCleanup(server.close)
        server.launch()
        for client in filter(None, {self.client, harness.ETCDCTL_37}):
            command = [client, "--endpoints", server.url, "--cacert", root.pem, "get", "k"]
            harness_wait(lambda: subprocess.run(command, capture_output=True).returncode == 0, 60, server.log)

    # NET-04
    def test_names_of_servers(self):
        for names, host, valid in (
                ("DNS:A.test", "a.TEST", True), ("DNS:a.test", "a.test.", True), ("DNS:*.test", "a_b.test", True),
                ("DNS:*.test", "test", False), ("DNS:*.test", "a.b.test", False), ("DNS:a*.test", "ab.test", False),
                ("DNS:a.*.test", "a.b.test", False), ("DNS:10.0.0.1", "10.0.0.1", False),
                ("IP:::ffff:10.0.0.1", "10.0.0.1", True), ("IP:fd00::1", "[fd00:0::1]", True),
                ("IP:10.0.0.1", "common.test", False)):
            with self.subTest(names=names, host=host):
                files = chain(CA, "subjectAltName=" + names, subject="common.test")
                self.assertEqual(self.client_accepts(*files, host), valid)


class OnHoldfast(Certificates, unittest.TestCase):
    server, client = harness.HOLDFAST, harness.CTL


class OnEtcd(Certificates, unittest.TestCase):
    server, client = harness.ETCD_37, harness.ETCDCTL_37
