"""The peer port serves only members, even without TLS (docs/security.md)."""
import contextlib
import http.client
import json

import stand_in
from access_test import request_repair
from monitor_case import MonitorCase, encoded, post, put

GUARDED = [("GET", "/members/hashkv"), ("POST", "/members/promote/1"), ("POST", "/leases"), ("POST", "/leases/internal"),
           ("POST", "/holdfast/repair"), ("POST", "/raft/snapshot"), ("POST", "/raft")]


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def send_as(sender_id, member, method, path, **fields):
    """Sends a heartbeat of a far higher term in the name of another member. Returns the response, without its body."""
    header = member.status()["header"]
    heartbeat = b"\x08\x08\x10" + varint(header["member_id"]) + b"\x18" + varint(sender_id) + b"\x20\x7f"
    fields |= {"X-Server-From": f"{sender_id:x}", "X-Server-Version": "3.7.0", "X-Min-Cluster-Version": "3.0.0",
               "X-Etcd-Cluster-ID": f"{header['cluster_id']:x}", "X-Raft-To": f"{header['member_id']:x}"}
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", member.peer_port, timeout=30)) as connection:
        connection.request(method, path, None if path.startswith("/raft/stream") else heartbeat, fields)
        return connection.getresponse()


class PeerAccess(MonitorCase):
    def test_a_stranger_can_read_and_change_nothing(self):
        cluster = self.new_cluster(2, "--election-timeout=500").start()
        member, other = cluster.members
        other_id = other.id()
        put(member, "key")
        # The digests are public, and are no proofs.
        asked = send_as(member.id(), other, "POST", "/holdfast/proofs", **{"X-Peerurls": member.peer_url})
        digest = asked.headers["X-Holdfast-Digests"].split(",")[0]
        self.assertEqual(len(digest), 64)
        for method, path in [*GUARDED, ("GET", f"/raft/stream/message/{other_id:x}")]:
            self.assertEqual(send_as(other_id, member, method, path, **{"X-Holdfast-Proof": digest}).status, 409, path)
        other.kill()
        self.assertEqual(send_as(other_id, member, "POST", "/raft").status, 409)
        self.assertEqual(request_repair(member, other_id, 1)[0], 409)
        self.assertLess(member.status()["raftTerm"], 0x7f)

    def test_followers_forward_leases(self):
        cluster = self.new_cluster(2).start()
        follower, = cluster.followers()
        lease = post(follower, "lease/grant", TTL=100)["ID"]
        put(follower, "key", lease=lease)
        self.assertEqual(post(follower, "lease/timetolive", ID=lease, keys=True)["keys"], [encoded("key")])

    def test_the_port_is_open_only_while_a_member_runs_etcd(self):
        member = self.single()
        self.assertFalse(stand_in.admits_strangers(member))
        with stand_in.etcd_learner(member) as learner:
            self.assertEqual(stand_in.status_of(member.peer_url + "/leases")[0], 405)
            stand_in.remove(member, learner)
            self.eventually(lambda: stand_in.admits_strangers(member), lambda admits: not admits)

    def test_a_proxy_without_a_backend_doesnt_open_the_port(self):
        class Nothing(stand_in.NotFound):
            do_GET = stand_in.NotFound.do_POST

        member = self.single()
        post(member, "cluster/member/add", peerURLs=[self.enterContext(stand_in.etcd_url(Nothing))], isLearner=True)
        self.assertFalse(stand_in.admits_strangers(member))

    def test_a_member_follows_a_leader_that_was_added_while_it_was_down(self):
        cluster = self.new_cluster(3, "--strict-reconfig-check=false").start()
        late, first, _ = cluster.members
        late.stop()
        new = type(late)(cluster, "m4", late.binary)
        cluster.members.append(new)
        added = json.loads(first.etcdctl_when_healthy("member", "add", "m4", "--learner", f"--peer-urls={new.peer_url}", "-w", "json"))
        new.start("--leader-priority=2", state="existing")
        first.etcdctl_when_healthy("member", "promote", f"{added['member']['ID']:x}")
        self.eventually(new.wait_ready().leads, bool)
        put(new, "key", "value")
        self.assertEqual(late.start().wait_ready().get("key"), "value")
