"""Uses what libholdfast-client-dev installs: runs examples/ against Holdfast and etcd, compiles the examples in the headers, and
checks that mistakes don't compile. CLI-01 CLI-14"""
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "test/e2e"))
import harness  # noqa: E402
from authority import Authority  # noqa: E402


def run(*command, **options):
    result = subprocess.run(command, capture_output=True, text=True, **options)
    if result.returncode != 0:
        raise AssertionError(f"{command}: {result.stdout[-3000:]}{result.stderr}")
    return result.stdout


class Library(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = tempfile.TemporaryDirectory(prefix="holdfast-examples-")
        cls.addClassCleanup(directory.cleanup)
        cls.folder = pathlib.Path(directory.name)
        installed = cls.folder / "installed"
        run("cmake", "--install", os.path.dirname(harness.PROGRAMS), "--prefix", installed, "--component", "client")
        cls.headers = sorted(path for path in installed.glob("include/holdfast/*.h") if ".pb." not in path.name)
        cls.flags = run("pkg-config", "--cflags", "--libs", *installed.glob("lib/*/pkgconfig/*.pc")).split()

    def compile(self, functions, *options):
        """Each of `functions` is the body of one."""
        text = "".join(f"#include <holdfast/{path.name}>\n" for path in self.headers) + """#include <iostream>
            #include <shared_mutex>
            using namespace holdfast::client;
            using namespace holdfast::recipes;
            using namespace std::chrono_literals;\n"""
        text += "".join(f"absl::Status f{i}(Client& client, Session& session) {{ {{ {body}\n}} return {{}}; }}\n"
                        for i, body in enumerate(functions))
        (self.folder / "a.cc").write_text(text)
        run("g++", "-std=c++20", "-Werror=unused-result", "a.cc", *options, *self.flags, cwd=self.folder)

    def test_examples_work_with_holdfast_and_etcd(self):
        programs = self.folder / "programs"
        run("cmake", "-S", ROOT / "examples", "-B", programs, f"-DCMAKE_PREFIX_PATH={self.folder}/installed")
        run("cmake", "--build", programs, "-j2")
        authority = Authority()
        self.addCleanup(authority.folder.cleanup)
        certificate, key = authority.issue("both")
        for binary in harness.HOLDFAST, harness.ETCD_37:
            harness.require(binary, harness.NO_ETCD)
            server = harness.Server(binary, f"--cert-file={certificate}", f"--key-file={key}", f"--trusted-ca-file={authority.certificate}")
            self.addCleanup(server.close)
            secure = f"https://127.0.0.1:{harness.free_ports(1)[0]}"
            server.listen_urls = f"{server.url},{secure}"
            server.start()
            for command, output in (("put app/a 1", "revision 2"), ("get app/a", "1"), ("stm app/a", "2"), ("lock app/b x", "written"),
                                    ("optimistic_write app/b y", "written"), ("coroutine app/a app/b", "2 xy"), ("cache app/", "2"),
                                    ("election me", "me leads"), ("queue", "repair is done"), ("naming host:80", "host:80"),
                                    ("pages none/", "\n0 deleted")):
                name, *arguments = command.split()
                self.assertEqual(run(programs / name, server.url, *arguments), output + "\n", command)
            self.assertEqual(run(programs / "tls", secure, authority.certificate, certificate, key, "app/a"), "1 found\n")

            def start(name, argument):
                process = self.enterContext(subprocess.Popen([programs / name, server.url, argument], stdout=subprocess.PIPE, text=True))
                self.addCleanup(process.kill)
                return process
            watch = start("list_then_watch", "app/")
            self.assertEqual([watch.stdout.readline(), watch.stdout.readline()], ["has app/a\n", "has app/b\n"])
            holder = start("lease", "app/c")
            self.assertEqual(watch.stdout.readline(), "put app/c\n")
            holder.kill()
            self.assertEqual(watch.stdout.readline(), "deleted app/c\n")
            run(programs / "put", server.url, "app/d", "")
            self.assertEqual(run(programs / "pages", server.url, "app/"), "app/a app/b \napp/d \n3 deleted\n")

    def test_examples_in_headers_and_in_the_guide_compile(self):
        blocks = [re.sub(r"(?m)^//", "", block) for path in self.headers for block in re.findall(r"(?m)(?:^//   .*\n)+", path.read_text())]
        self.assertGreater(len(blocks), 8)
        guide = re.findall(r"(?ms)^```cpp\n(.*?)^```", (ROOT / "docs/client.md").read_text())
        self.compile(blocks + [re.sub(r"#include.*|int main\(\)", "", block) for block in guide], "-fsyntax-only")

    def test_mistakes_are_reported(self):
        mistakes = {'Mutex m(session, "a"); std::lock_guard guard(m);': "named .lock.",
                    'SharedMutex m(session, "a"); std::shared_lock guard(m);': "named .lock_shared.",
                    'Mutex(session, "a").acquire();': "Mutex::acquire.*nodiscard", 'client.put("a", "b");': "Client::put.*nodiscard",
                    'client.keep_alive(1);': "Stream<.*nodiscard", 'session.close();': "Session::close.*nodiscard",
                    'Mutex(session, "a").hold(1s);': "Mutex::hold.*nodiscard", 'client.get("a", {.lease = 1});': "no matching.*Client::get"}
        with self.assertRaises(AssertionError) as caught:
            self.compile(mistakes, "-fsyntax-only")
        for error in mistakes.values():
            self.assertRegex(str(caught.exception), error)
        for path in self.headers:
            self.assertNotRegex(path.read_text(), r"(?m)^ *(static )?absl::Status(Or<.*>)? (?!await_)\w+\(", path)
            self.assertNotRegex(path.read_text(), r"\b[A-Z]{2,4}-\d\d\b", "users don't know the rows of docs/behaviour")

    def test_it_links_into_a_shared_library_beside_other_protobuf_files(self):
        """Protobuf aborts at startup if two files have the same name, or two options the same number."""
        names = "auth", "kv", "rpc", "version"
        for number, name in enumerate(names):
            (self.folder / f"{name}.proto").write_text(f"""syntax = "proto3"; import "google/protobuf/descriptor.proto";
                extend google.protobuf.MessageOptions {{ string {name}_option = {50000 + number}; }}""")
        run("protoc", "--cpp_out=.", *(f"{name}.proto" for name in names), cwd=self.folder)
        self.compile(['return Client(Options()).get("a").status();'], "-fPIC", "-shared", "-Wl,--no-undefined", "-o", "plugin.so",
                     *(f"{name}.pb.cc" for name in names))
        run(sys.executable, "-c", "import ctypes; ctypes.CDLL('./plugin.so')", cwd=self.folder)
