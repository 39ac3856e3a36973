"""Follows the guides in docs/, one after another on the reference deployment. See README.md."""
import contextlib
import json
import os
import random
import re
import time
import unittest

import services
from guide import DOCS, Guide
from machines import MEMBERS, Machines

SELECTED = os.environ.get("HOLDFAST_GUIDES", "").split()
SEED = int(os.environ.get("HOLDFAST_SEED") or time.time())
PAGES = SELECTED or re.findall(r"(?m) (\S+\.md)$", (DOCS.parent / "mkdocs.yml").read_text())
GUIDES = [guide for guide in map(Guide, PAGES) if guide.steps and guide.page != "cluster.md"]


def check_deployment(machines, keys):
    """Fails unless the cluster has all the properties of the reference deployment, and the keys."""
    members = json.loads(machines.run("m1", "holdfastctl member list -w json"))["members"]
    assert sorted(each.get("name", "") for each in members if not each.get("isLearner")) == MEMBERS and len(members) == 3, members
    for member in MEMBERS:
        found = machines.run(member, "ETCDCTL_ENDPOINTS=https://$ADDRESS:2379 holdfastctl get --prefix --keys-only /followed/")
        assert set(found.split()) == keys, f"{member} has {found}"
        machines.run(member, "systemctl is-enabled holdfast@$NAME; grep -x 'initial-cluster-state: auto' /etc/holdfast/$NAME.yml")
    machines.run("m1", "holdfastctl auth status | grep true\nholdfastctl doctor\nholdfastctl backup verify $BACKUP")


def eventually(check):
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        with contextlib.suppress(AssertionError):
            return check()
        time.sleep(1)
    return check()


class Guides(unittest.TestCase):
    def setUp(self):
        print(f"HOLDFAST_SEED={SEED}")
        self.random = random.Random(SEED)
        self.machines = self.enterContext(contextlib.closing(Machines()))

    def follow_on_one_cluster(self, guides):
        keys = set()
        for guide in [Guide("cluster.md"), *guides]:
            with services.running(self.machines, guide.services):
                guide.follow(self.machines, self.random)
            keys.add(f"/followed/{guide.page}")
            eventually(lambda: self.machines.run("m1", f"holdfastctl put /followed/{guide.page} yes"))
            eventually(lambda: check_deployment(self.machines, keys))

    def test_one_after_another(self):
        guides = [guide for guide in GUIDES if not guide.is_standalone and (SELECTED or not guide.services)]
        self.follow_on_one_cluster(guides if SELECTED else self.random.sample(guides, len(guides)))

    def test_with_kubernetes_or_s3(self):
        guides = [guide for guide in GUIDES if not guide.is_standalone and guide.services]
        self.follow_on_one_cluster(self.random.sample(guides, len(guides)))


for each in GUIDES:
    if each.is_standalone:
        setattr(Guides, "test_standalone_" + re.sub(r"\W", "_", each.page), lambda self, guide=each: guide.follow(self.machines, self.random))
