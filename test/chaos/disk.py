"""Gives a member its own ext4 file system on a loop device, and freezes it, fills it or cuts its power. Use it only
inside sandbox.py, which removes the mounts and devices."""
import contextlib
import errno
import fcntl
import os
import pathlib
import struct
import subprocess

FOLDER = pathlib.Path("/run/disks")  # in the sandbox's own tmpfs
# Space for the 64 MB WAL segments that etcd and Holdfast reserve. Only blocks that are written take memory.
DISK_BYTES = 512 << 20
BLOCK_BYTES = 4096
# From <linux/fs.h> and <linux/ext4.h>.
FIFREEZE, FITHAW, EXT4_IOC_SHUTDOWN = 0xC0045877, 0xC0045878, 0x8004587D
EXT4_GOING_FLAGS_NOLOGFLUSH = 2


class Disk:
    def __init__(self, name):
        self.path, self.image = FOLDER / name, FOLDER / f"{name}.img"

    def create(self):
        self.path.mkdir(parents=True)
        with open(self.image, "xb") as image:
            image.truncate(DISK_BYTES)
        subprocess.run(["mkfs.ext4", "-q", "-m0", f"-b{BLOCK_BYTES}", "-N2048", self.image], check=True)
        self.mount()
        return self

    def mount(self):
        # The kernel frees such a loop device with its last mount. The journal is committed only when a process fsyncs,
        # so that a power cut loses as much as it may.
        subprocess.run(["mount", "-o", "loop,commit=600,noinit_itable", self.image, self.path], check=True)

    @contextlib.contextmanager
    def root(self):
        """Opens the root directory. Fails unless it lies on this disk's image: the calls below would stop a machine."""
        descriptor = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            device = os.fstat(descriptor).st_dev
            backing_file = pathlib.Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/loop/backing_file")
            if backing_file.read_text().strip() != str(self.image):
                raise OSError(f"{self.path} is not a mount of {self.image}")
            yield descriptor
        finally:
            os.close(descriptor)

    def freeze(self):
        """Blocks all writes until thaw(). Not even SIGKILL terminates a process that waits in one."""
        with self.root() as root:
            fcntl.ioctl(root, FIFREEZE, 0)

    def thaw(self):
        with self.root() as root:
            fcntl.ioctl(root, FITHAW, 0)

    def fill(self):
        """Takes all space that is free now, as another process might."""
        with self.root() as root:
            filler = os.open("filler", os.O_WRONLY | os.O_CREAT, dir_fd=root)
        step = DISK_BYTES
        while step >= BLOCK_BYTES:
            try:
                os.posix_fallocate(filler, os.fstat(filler).st_size, step)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                step //= 2
        os.close(filler)

    def is_filled(self):
        return (self.path / "filler").exists()

    def free(self):
        """Undoes fill(). ext4 reuses the blocks only after its journal is committed."""
        (self.path / "filler").unlink()
        with self.root() as root:
            os.fsync(root)

    def sync(self):
        subprocess.run(["sync", "--file-system", self.path], check=True)

    def cut_power(self):
        """Stops the file system without writing its cache or its journal."""
        (self.path / "unsynced").write_text("lost")
        with self.root() as root:
            fcntl.ioctl(root, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))

    def restore_power(self):
        """Mounts the disk again; its users must have exited. Returns whether the cut has lost unsynced data."""
        subprocess.run(["umount", self.path], check=True)
        self.mount()
        witness = self.path / "unsynced"
        lost = not witness.exists() or witness.read_text() != "lost"
        witness.unlink(missing_ok=True)
        return lost


def thaw_all():
    for image in FOLDER.glob("*.img"):
        with contextlib.suppress(OSError):  # not frozen, or not mounted
            Disk(image.stem).thaw()
