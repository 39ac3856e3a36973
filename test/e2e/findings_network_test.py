"""The faults of findings_test.py that need a router between the members."""
import network
from findings_test import FindingsCase, fault
from monitor_case import put


def setUpModule():
    network.enter()


class NetworkFindings(FindingsCase):
    def setUp(self):
        super().setUp()
        self.router = network.Router(self.cluster.members)
        self.addCleanup(self.router.close)
        self.start()
        self.cluster.leader().etcdctl("move-leader", self.observer.hex_id())

    @fault("broken-link")
    def test_followers_dont_reach_each_other(self):
        yield self.router.cut(self.victim, [self.third])
        self.router.heal()

    @fault("member-stalled")
    def test_follower_is_connected_but_gets_no_entries(self):
        self.router.drop_large_packets(self.victim)
        yield put(self.observer, "key", "v" * 10_000)
        self.router.fast(self.victim)
