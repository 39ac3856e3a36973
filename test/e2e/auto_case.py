"""The base class and helpers of the tests that use automatic membership."""
import json
import pathlib
import shutil
import urllib.error
import urllib.request

from cluster_harness import harness_wait
from monitor_case import TIMEOUT, MonitorCase, ctl

AUTO = "--initial-cluster-state=auto"


def readiness(member):
    try:
        with urllib.request.urlopen(member.url + "/readyz", timeout=2) as response:
            return response.read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except OSError:
        return ""


def voters_of(member):
    """Returns the IDs of the voters by name, or nothing while there is a learner."""
    members = json.loads(ctl(member, "member", "list", "-w", "json", "--command-timeout=2s").stdout or "{}").get("members", [])
    return {} if any(each.get("isLearner") for each in members) else {each.get("name"): each["ID"] for each in members}


def wipe(member):
    member.kill()
    shutil.rmtree(member.data_dir)


class AutoCase(MonitorCase):
    def auto_cluster(self, size, *flags):
        return self.new_cluster(size, AUTO, *flags)

    def use_file(self, cluster, members):
        path = pathlib.Path(cluster.folder, "members")
        path.write_text("".join(f"{member.name}={member.peer_url}\n" for member in members))
        for member in cluster.members:
            member.bootstrap = [f"--members-file={path}"]

    def wait_for_voters(self, members):
        names = {member.name for member in members}
        self.eventually(lambda: (voters_of(members[0]), members[0].log()), lambda seen: set(seen[0]) == names)
        for member in members:
            member.wait_ready(TIMEOUT)

    def wait_for_new_id(self, member, other, before):
        self.eventually(lambda: (voters_of(other), member.log()),
                        lambda seen: set(seen[0]) == set(before) and seen[0][member.name] != before[member.name])
        self.assertEqual(member.wait_ready(TIMEOUT).get("key"), "value")

    def expect_waiting(self, member, reason):
        harness_wait(lambda: reason in readiness(member), TIMEOUT, member.log, member)
        member.wait_until_said(reason)
        with self.assertRaises(ConnectionError):  # and no timeout, so that a balancer's clients move on
            urllib.request.urlopen(member.url + "/health", timeout=TIMEOUT)
