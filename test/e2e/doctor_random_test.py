"""Breaks clusters in random combinations, compares the doctor's diagnosis with what was broken, and follows its advice."""
import itertools
import json
import os
import random
import re
import shutil
import subprocess

import harness
import network
from findings_test import in_metrics
from monitor_case import TIMEOUT, MonitorCase, ctl, enable_auth, put

SEED = int(os.environ.get("HOLDFAST_E2E_SEED", 1))
ROUNDS = 6
ABOUT_MEMBERS = {"member-down", "member-unreachable", "member-waits", "broken-link", "no-majority", "separate-clusters",
                 "lost-entries", "endpoint-down", "no-answer"}


def setUpModule():
    network.enter()


class RandomFaults(MonitorCase):
    login = []

    def doctor(self, members):
        result = subprocess.run([harness.CTL, "--endpoints=" + ",".join(member.url for member in members), "doctor", "-w", "json",
                                 "--command-timeout=1s", "--dial-timeout=500ms", *self.login],
                                capture_output=True, text=True)
        return json.loads(result.stdout)["findings"]

    def expect(self, members, wanted, among=ABOUT_MEMBERS):
        """Waits until the findings about members are exactly `wanted`: an ID, and the names before the cause."""
        def summary(findings):
            return {(each["id"], *sorted(set(re.findall(r"\bm\d\b", re.split(r": |\. ", each["problem"])[0]))))
                    for each in findings if each["id"] in among}
        return self.eventually(lambda: (wanted, self.doctor(members)), lambda seen: summary(seen[1]) == wanted)[1]

    def test_diagnosis_is_what_was_broken(self):
        cluster = self.new_cluster(5)
        router = network.Router(cluster.members)
        self.addCleanup(router.close)
        cluster.start()
        chance = random.Random(SEED)
        for _ in range(ROUNDS):
            asked, *others = chance.sample(cluster.members, 5)
            dead = others[:chance.choice([0, 1, 1, 2, 3])]
            alive = [member for member in others if member not in dead]
            hidden = [member for member in alive if chance.random() < 0.4]
            cuts = [pair for pair in itertools.combinations(alive, 2) if chance.random() < 0.3][:1]
            for member in dead:
                member.kill()
            for member in hidden:
                network.sh(f"ip rule add to {member.host} iif lo ipproto tcp dport {member.client_port} priority 10 unreachable")
            for one, other in cuts:
                router.cut(one, [other])
            self.expect([asked], {*(("member-down", member.name) for member in dead),
                                  *(("member-unreachable", member.name) for member in hidden),
                                  *(("broken-link", *sorted(member.name for member in pair)) for pair in cuts),
                                  *([("no-majority",)] if len(dead) == 3 else [])})
            router.heal()
            for member in dead:
                member.start()
            self.expect([asked], set(), among={*ABOUT_MEMBERS, "member-stalled"})

    def test_heartbeats_pass_but_entries_do_not(self):
        cluster = self.new_cluster(3)
        router = network.Router(cluster.members)
        self.addCleanup(router.close)
        leader, (first, second) = cluster.start().leader(), cluster.followers()
        for victim, stalled in (first, [first]), (second, cluster.members):
            router.drop_large_packets(victim)
            ctl(leader, "put", "key", "x" * 5000, "--command-timeout=1s")
            self.expect(cluster.members, {("member-stalled", each.name) for each in stalled}, among={"member-stalled"})
            self.eventually(lambda: in_metrics(leader), lambda ids: "member-stalled" in ids)

    def test_a_replacement_waits_for_its_links(self):
        cluster = self.new_cluster(3)
        router = network.Router(cluster.members)
        self.addCleanup(router.close)
        new = cluster.members.pop()
        old, other = cluster.start().members
        ctl(cluster.leader(), "move-leader", old.hex_id())
        router.cut(new, [other])
        process = subprocess.Popen(["timeout", "120", harness.CTL, f"--endpoints={old.url}", "member", "replace", "m1", "m3",
                                    f"--peer-urls={new.peer_url}", "--yes"], stdout=subprocess.PIPE, text=True)
        self.addCleanup(process.terminate)
        self.assertTrue(any("Start the new member" in line for line in process.stdout))
        cluster.members.append(new)
        new.start(state="existing")
        self.assertTrue(any("m3 and m2 can't reach each other" in line for line in process.stdout))
        router.heal()
        self.assertIn("removed from cluster", process.communicate()[0])
        new.put("key", "v")

    def test_members_that_cannot_check_the_login(self):
        cluster = self.new_cluster(3)
        router = network.Router(cluster.members)
        self.addCleanup(router.close)
        first, *others = cluster.start().members
        foreign = self.single()
        for member in first, foreign:
            enable_auth(member)
        self.login = ["--user=root:pw"]
        self.eventually(lambda: [each["id"] for each in self.doctor([first, foreign])], lambda ids: "separate-clusters" in ids)
        router.cut(first, others)
        for asked in cluster.members, others:
            self.expect(asked, {("member-unreachable", "m1"), ("broken-link", "m1", "m2"), ("broken-link", "m1", "m3")})


class Advice(MonitorCase):
    login, doctor, expect = [], RandomFaults.doctor, RandomFaults.expect

    def follow(self, finding, meanwhile=lambda process: None):
        for command in re.findall(r"`(.*?)`", finding["advice"]):
            with subprocess.Popen(["sh", "-c", f"PATH={harness.PROGRAMS}; {command}"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
                meanwhile(process)
                output = process.communicate(timeout=TIMEOUT)[0]
            self.assertEqual(process.returncode, 0, command + output)

    def test_a_lost_member_is_replaced(self):
        cluster = self.new_cluster(3).start()
        first, _, lost = cluster.members
        put(first, "key")
        lost.kill()
        shutil.rmtree(lost.data_dir)
        finding, *_ = self.expect([first], {("member-down", "m3")})

        def confirm_and_start(process):
            process.stdin.write("yes\n")
            process.stdin.flush()
            self.assertTrue(any("Start the new member" in line for line in process.stdout))
            lost.start(state="existing")
        self.follow(finding, confirm_and_start)
        self.expect(cluster.members, set())
        self.assertEqual(lost.get("key"), "v")

    def test_a_full_database_gets_room(self):
        member = self.single("--quota-backend-bytes=4000000")
        while "space exceeded" not in member.etcdctl("put", "key", stdin="x" * 200_000, check=False).stderr:
            pass
        self.follow(next(each for each in self.doctor([member]) if each["id"] == "no-space"))
        put(member, "key")

    def test_one_url_for_all_members_hides_no_dead_one(self):
        cluster = self.new_cluster(3)
        first, second, third = cluster.members
        cluster.flags.append(f"--advertise-client-urls={first.url}")
        cluster.start()
        third.kill()
        self.expect([first], {("member-unreachable", "m2"), ("member-down", "m3")})
        self.expect([first, second], {("member-down", "m3")})
