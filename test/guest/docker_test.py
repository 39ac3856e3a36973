"""Runs the image under Docker, with its default seccomp profile."""
import json
import pathlib
import subprocess
import tempfile
import unittest

import guest  # first, because it extends the import path
import harness
from image_test import KUBEADM_TAG, TAG, make_image

URL = f"http://{guest.ADDRESS}:2379"
COMMAND = f"etcd --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls={URL}"
TIMEOUTS = "--dial-timeout=5m", "--command-timeout=5m"


class Docker(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.guest = guest.Guest(qemu_options=guest.VIRTUAL_TIME)
        cls.addClassCleanup(cls.guest.close)
        archive = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()), "image.tar")
        make_image(archive)
        cls.guest.run("systemctl start docker; docker load", archive.read_bytes())

    def tearDown(self):
        print(self.guest.attempt("docker logs --tail=30 member; docker rm --force --volumes member")[1])

    def start(self, arguments):
        self.guest.run(f"docker run --detach --name=member --publish=2379:2379 {arguments}")

    def stop(self):
        state = json.loads(self.guest.run("docker stop --time=300 member >/dev/null; docker inspect member"))[0]["State"]
        self.assertEqual((state["ExitCode"], state["OOMKilled"]), (0, False))

    def ctl(self, *arguments):
        return subprocess.check_output([harness.CTL, f"--endpoints={URL}", *TIMEOUTS, *arguments], text=True)

    def ctl_inside(self, arguments):
        return self.guest.run(f"docker exec member etcdctl {' '.join(TIMEOUTS)} {arguments}")

    def test_a_named_volume_keeps_the_data(self):
        self.start(f"--volume=holdfast:/var/lib/etcd holdfast:{TAG} {COMMAND}")  # as in docs/install.md
        self.ctl("put", "greeting", "hello")
        self.stop()
        self.guest.run("docker rm member")
        self.start(f"--volume=holdfast:/var/lib/etcd etcd:{KUBEADM_TAG}")  # the image's other name, and its own command
        self.assertEqual(self.ctl_inside("get greeting"), "greeting\nhello")

    def test_arbitrary_user_without_privileges(self):
        self.guest.run("install -d -o 4711 -m 700 /srv/data")
        self.start("--user=4711:4711 --read-only --cap-drop=ALL --security-opt=no-new-privileges --volume=/srv/data:/var/lib/etcd/own "
                   f"holdfast:{TAG} {COMMAND} --data-dir=/var/lib/etcd/own/data")
        self.ctl("put", "greeting", "hello")
        self.assertRegex(self.guest.run("cat /proc/$(pidof etcd)/status"), r"(?s)Uid:\t4711.*Seccomp:\t2")
        self.ctl("defrag")
        self.ctl_inside("snapshot save own/snapshot.db")
        self.guest.run("docker exec member etcdutl snapshot restore own/snapshot.db --data-dir=own/restored")
        self.guest.run("docker kill member; docker start member")
        self.assertEqual(self.ctl("get", "greeting"), "greeting\nhello\n")
        self.stop()

    def test_memory_limit(self):
        self.start(f"--memory=128m --volume=/var/lib/etcd holdfast:{TAG} {COMMAND}")
        self.ctl("put", "greeting", "hello")
        subprocess.run([harness.BENCH, "put", f"--endpoint={guest.ADDRESS}:2379", "--value-size=100000", "--requests=2000", "--key-space=10",
                        "--connections=1", "--streams=1"], check=True)
        self.ctl("snapshot", "save", f"{self.enterContext(tempfile.TemporaryDirectory())}/snapshot.db")
        self.stop()
        self.guest.run("docker start member")
        self.assertEqual(json.loads(self.ctl("get", "greeting", "--write-out=json"))["header"]["revision"], 2002)
        self.stop()
