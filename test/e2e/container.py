"""Runs an image archive as a container engine would: with its own file system, and the given user, capabilities,
environment and working directory. Needs root and skopeo, but no engine and no registry."""
import ctypes
import json
import os
import platform
import shutil
import signal
import subprocess
import sys
import tempfile

import harness

NATIVE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine())
EMULATORS = {"arm64": "/usr/bin/qemu-aarch64-static", "amd64": "/usr/bin/qemu-x86_64-static"}
KUBEADM_TAG = "3.7.4-holdfast.2"
CLONE_NEWPID = 0x20000000
PR_SET_PDEATHSIG, PR_CAPBSET_DROP, PR_SET_NO_NEW_PRIVS = 1, 24, 38


def why_not():
    """Returns the reason why containers can't be started here, or None."""
    if os.geteuid() != 0:
        return "containers need root"
    return None if harness.have("skopeo") else "skopeo is not installed"


class Image:
    """The unpacked files and the configuration of an image in an OCI archive."""

    def __init__(self, archive):
        self.folder = tempfile.mkdtemp(prefix="holdfast-image-")
        self.root = os.path.join(self.folder, "root")
        os.mkdir(self.root)
        copy = os.path.join(self.folder, "copy")
        subprocess.run(["skopeo", "copy", "--quiet", f"oci-archive:{archive}:{KUBEADM_TAG}", f"dir:{copy}"], check=True)
        with open(os.path.join(copy, "manifest.json")) as f:
            manifest = json.load(f)
        for layer in manifest["layers"]:
            file = os.path.join(copy, layer["digest"].removeprefix("sha256:"))
            subprocess.run(["tar", "-xpf", file, "--numeric-owner", "-C", self.root], check=True)
        with open(os.path.join(copy, manifest["config"]["digest"].removeprefix("sha256:"))) as f:
            configuration = json.load(f)
        self.architecture, self.config = configuration["architecture"], configuration["config"]

    def close(self):
        shutil.rmtree(self.folder)


class Container:
    """A process with its own copy of an image's files. Its changes survive restarts until close()."""

    def __init__(self, image):
        self.image = image
        self.folder = tempfile.mkdtemp(prefix="holdfast-container-")
        os.chmod(self.folder, 0o755)
        self.root = os.path.join(self.folder, "root")
        subprocess.run(["cp", "-a", image.root, self.root], check=True)
        self.prefix = []  # put before the command, such as "ip netns exec NAME"
        self.environment = dict(variable.split("=", 1) for variable in image.config["Env"])
        self.user, self.group, self.unprivileged = 0, 0, False
        self.process = None

    def path(self, inside):
        """Returns where a path of the container is on this machine."""
        return self.root + inside

    def start(self, *command):
        """Starts `command`, or the image's own one."""
        command = list(command or self.image.config["Cmd"])
        if self.image.architecture != NATIVE:
            emulator = EMULATORS[self.image.architecture]
            shutil.copy(emulator, self.root)
            command = ["/" + os.path.basename(emulator), self.find(command[0]), *command[1:]]
        how = {"root": self.root, "folder": self.image.config["WorkingDir"], "environment": self.environment,
               "user": self.user, "group": self.group, "unprivileged": self.unprivileged,
               "program": self.find(command[0]), "command": command}
        with open(os.path.join(self.folder, "log"), "ab") as log:
            self.process = subprocess.Popen([*self.prefix, sys.executable, __file__, json.dumps(how)], stdout=log, stderr=log)
        return self

    def find(self, program):
        directories = [""] if "/" in program else self.environment["PATH"].split(":")
        return next(path for path in (os.path.join(directory, program) for directory in directories)
                    if os.path.lexists(self.path(path)))

    def running(self):
        return self.process is not None and self.process.poll() is None

    def stop(self):
        """Sends the image's stop signal and returns the exit status."""
        self.process.send_signal(getattr(signal, self.image.config["StopSignal"]))
        return self.process.wait(30)

    def log(self):
        with open(os.path.join(self.folder, "log"), errors="replace") as log:
            return log.read()

    def close(self):
        if self.running():
            self.process.kill()
            self.process.wait()
        shutil.rmtree(self.folder)


def checked(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def run(how):
    """Runs the container's process as number 1 of its own process namespace, passes SIGTERM on, and returns its status."""
    libc = ctypes.CDLL(None, use_errno=True)
    checked(libc.unshare(CLONE_NEWPID))
    child = os.fork()
    if child == 0:
        become(how, libc)
    signal.signal(signal.SIGTERM, lambda number, frame: os.kill(child, number))
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    return status if status >= 0 else 128 - status


def become(how, libc):
    """Makes this process the container's process."""
    os.chroot(how["root"])
    os.chdir(how["folder"])
    if how["unprivileged"]:
        for capability in range(64):
            libc.prctl(PR_CAPBSET_DROP, capability, 0, 0, 0)  # fails for numbers that the kernel doesn't know
        checked(libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
    os.setgroups([])
    os.setgid(how["group"])
    os.setuid(how["user"])
    checked(libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0))
    os.execve(how["program"], how["command"], how["environment"])


if __name__ == "__main__":
    sys.exit(run(json.loads(sys.argv[1])))
