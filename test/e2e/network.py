"""Gives each member its own network namespace, with a router between them that can drop packets. Needs the right to
create network namespaces."""
import ctypes
import os
import subprocess

import harness


def sh(command, check=True):
    return subprocess.run(command, shell=True, check=check, capture_output=True, text=True)


def may_make_networks():
    return os.geteuid() == 0 and harness.have("ip", "unshare", "etcdctl") and sh(
        "unshare --net --mount sh -c 'mount -t tmpfs none /run && ip netns add a && ip link add v0 type veth peer name v1"
        " && ip rule add from 10.9.9.1 to 10.9.9.2 blackhole'", check=False).returncode == 0


class Router:
    """This process's network namespace. It routes the packets between the members and can drop them."""

    def __init__(self, members):
        self.members = len(members)
        sh("echo 1 > /proc/sys/net/ipv4/ip_forward")
        for number, member in enumerate(members, 1):
            ns = f"m{number}"
            member.host = f"10.9.{number}.2"
            member.prefix = ["ip", "netns", "exec", ns]
            sh(f"ip netns add {ns} && ip link add r{number} type veth peer name eth0 netns {ns}"
               f" && ip addr add 10.9.{number}.1/24 dev r{number} && ip link set r{number} up"
               f" && ip -n {ns} addr add {member.host}/24 dev eth0 && ip -n {ns} link set eth0 up"
               f" && ip -n {ns} link set lo up && ip -n {ns} route add default via 10.9.{number}.1")

    def close(self):
        """Removes the members' networks, so that the process can create another router."""
        for number in range(1, self.members + 1):
            sh(f"ip link del r{number}; ip netns del m{number}")

    def drop(self, sender, receiver):
        sh(f"ip rule add from {sender.host} to {receiver.host} priority 10 blackhole && ip route flush cache")

    def cut(self, one, others):
        for other in others:
            self.drop(one, other)
            self.drop(other, one)

    def heal(self):
        while sh("ip rule del priority 10", check=False).returncode == 0:
            pass

    def slow(self, member):
        """Delays the member's packets and drops some of them. Returns how, or None if the kernel can't."""
        number, ns = member.host.split(".")[2], member.prefix[-1]
        for how in ("netem delay 20ms 15ms loss 3%", "tbf rate 300kbit burst 4kb latency 40ms"):
            if all(sh(f"tc {where} qdisc replace dev {device} root {how}", check=False).returncode == 0
                   for where, device in (("", f"r{number}"), (f"-n {ns}", "eth0"))):
                return how
        return None

    def drop_large_packets(self, member):
        """Makes the route to the member a black hole for full packets, as a wrong MTU does. fast() undoes that."""
        sh(f"tc qdisc replace dev r{member.host.split('.')[2]} root tbf rate 10mbit burst 1450 latency 1s")

    def fast(self, member):
        number, ns = member.host.split(".")[2], member.prefix[-1]
        sh(f"tc qdisc del dev r{number} root; tc -n {ns} qdisc del dev eth0 root", check=False)


def enter():
    """Moves this process into its own network and mount namespaces, or skips the tests. Call it in setUpModule(), before
    there are other threads."""
    harness.require(may_make_networks(), "network namespaces can't be made here")
    clone_newnet, clone_newns = 0x40000000, 0x20000
    if ctypes.CDLL(None, use_errno=True).unshare(clone_newnet | clone_newns) != 0:
        raise OSError(ctypes.get_errno(), "unshare")
    sh("mount --make-rprivate / && mount -t tmpfs none /run && ip link set lo up")
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):
            del os.environ[name]
