"""Injects faults in rounds. A round starts an activity on a member (compaction, Defragment, backup or Raft snapshot),
stops the member with SIGSTOP in the middle of it, injects a fault, and resumes the member. So the fault hits the
activity, however slow the machine is. Then the fault is healed, and the cluster must recover.

The seed determines the activity, the fault and the other choices of each round, but not the timing."""
import collections
import concurrent.futures
import itertools
import os
import random
import shutil
import signal
import subprocess
import threading
import time

import harness
from members import TIMEOUT_SECONDS, power_off, power_on
from rpc import pb

SNAPSHOT_COUNT, CATCH_UP_ENTRIES = 40, 10
# Their numbers have no common divisor, so that going through both lists side by side gives every pair.
FAULTS = ("kill", "kill_all", "pause", "freeze_disk", "fill_disk", "cut_power", "cut_all_power", "partition", "swap",
          "damage_records", "damage_pages")
# With automatic membership, a member can lose its volume, but etcd can't take its place.
VOLUME_FAULTS = ("wipe", "roll_back", "mount_late", "attach_wrong_volume", "clone")
PRODUCTION_FAULTS = (*(fault for fault in FAULTS if fault != "swap"), *VOLUME_FAULTS)
ACTIVITIES = ("compaction", "defragment", "backup", "raft_snapshot")
# How long to wait for something that a round only hopes for.
HOPE_SECONDS = 10
DISK_IS_FULL = ("the disk is nearly full", "the disk of the database is full")


def schedule(seed, kinds):
    """Yields (fault, activity) without end."""
    chooser = random.Random(seed)
    while True:
        faults, activities = chooser.sample(kinds, len(kinds)), chooser.sample(ACTIVITIES, len(ACTIVITIES))
        yield from zip(faults * len(activities), activities * len(faults))


class Nemesis:
    def __init__(self, cluster, load, seed, faults):
        self.cluster, self.load, self.seed = cluster, load, seed
        self.rounds = enumerate(schedule(seed, faults), 1)
        # What a run must have seen. The activities count only if a fault hit them.
        swaps = ("swap_to_etcd", "swap_to_holdfast") if "swap" in faults else ()
        self.required = (*(fault for fault in faults if fault != "swap"), *swaps, *ACTIVITIES)
        self.seen = collections.Counter()  # faults that took effect, and activities that they hit
        self.background = concurrent.futures.ThreadPoolExecutor(1)
        self.begin_round(0)

    def begin_round(self, number):
        self.random = random.Random(f"{self.seed}/{number}")
        self.injected = threading.Event()  # tells the activity's client that the fault is there
        self.client_call = None  # future of the activity's client; its result is a backup or None
        self.lagging = None  # the member that needs a Raft snapshot

    def missing(self):
        return [name for name in self.required if not self.seen[name]]

    def run_round(self):
        number, (fault, activity) = next(self.rounds)
        self.begin_round(number)
        victim = self.choose_victim(fault)
        print(f"{time.strftime('%T', time.gmtime())} round {number}: {fault} during {activity}", flush=True)
        victim, caught = getattr(self, activity)(victim, fault)
        print(f"  victim: {victim.name}; {activity} is {'under way' if caught else 'over'}", flush=True)
        if fault == "swap":
            fault = "swap_to_holdfast" if victim.is_etcd else "swap_to_etcd"
        if getattr(self, fault)(victim):
            self.seen.update([fault, activity] if caught else [fault])
        else:
            print(f"  {fault} had no visible effect", flush=True)
        self.recover()

    def choose_victim(self, fault):
        """Prefers the leader. The test isn't about etcd, so an etcd member is only chosen to be swapped back."""
        members = self.random.sample(self.cluster.members, len(self.cluster.members))
        if self.random.random() < 0.4:
            members.insert(0, self.cluster.leader())
        wants_etcd = fault == "swap" and any(member.is_etcd for member in members)
        return next(member for member in members if member.is_etcd == wants_etcd)

    def recover(self):
        self.go_on()
        self.cluster.wait_until_all_serve()
        if any(member.is_etcd for member in self.cluster.members):
            self.disarm_space_alarms()
        self.load.wait_for_writes(10, self.cluster.members)
        if self.client_call and (backup := self.client_call.result()):
            self.load.record_backup(backup)
        self.cluster.check_hashes()
        self.load.check_clients()
        for member in self.cluster.members:
            member.had_full_disk = False

    def disarm_space_alarms(self):
        """In a cluster with etcd, members don't clear NOSPACE by themselves (docs/alarms.md)."""
        member = self.cluster.members[0]
        for alarm in self.cluster.wait_until("the alarms are listed", lambda: member.ask("Alarm")).alarms:
            self.cluster.wait_until("the alarm is disarmed", lambda: member.ask(
                "Alarm", action=pb.AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=pb.NOSPACE))

    # Activities. Each leaves a member stopped, and returns the victim and whether the activity is still under way.

    def stop_member(self, member):
        member.pause()
        return self.cluster.happens(lambda: set(member.thread_states()) == {"T"}, HOPE_SECONDS, pause=0.001)

    def compaction(self, victim, _):
        offset = victim.log_size()

        def compact():
            revision = self.load.next_compaction()
            return revision if self.load.call(victim, "Compact", pb.CompactionRequest(revision=revision)) else None
        revision = self.cluster.wait_until("a compaction begins", compact)
        time.sleep(self.random.uniform(0, 0.2))
        self.stop_member(victim)
        return victim, not any("finished scheduled compaction" in line and f'"compact-revision":{revision},' in line
                               for line in victim.log_since(offset).splitlines())

    def defragment(self, victim, _):
        """Defragment takes only milliseconds here, so it is repeated until the member is stopped during one."""
        offset = victim.log_size()

        def repeat():
            while not self.injected.is_set():
                if not victim.ask("Defragment"):
                    time.sleep(0.05)

        def catch():
            victim.resume()
            time.sleep(0.01)
            return self.stop_member(victim) and victim.is_between(
                offset, ['"starting defragment"'], ['"finished defragment"', '"failed to defragment"'])
        self.client_call = self.background.submit(repeat)
        return victim, self.cluster.happens(catch, HOPE_SECONDS, pause=0)

    def backup(self, victim, _):
        begun = threading.Event()

        def wait_for_fault():
            begun.set()
            self.injected.wait(TIMEOUT_SECONDS)
        self.client_call = self.background.submit(self.load.back_up, victim, wait_for_fault)
        caught = begun.wait(HOPE_SECONDS)
        self.stop_member(victim)
        return victim, caught

    def raft_snapshot(self, victim, fault):
        """The fault hits the receiver or the sender."""
        hits_sender = self.random.random() < 0.35 and fault not in ("swap", *VOLUME_FAULTS)
        receiver = self.lagging = self.random.choice(self.cluster.members) if hits_sender else victim
        offset = self.let_fall_behind(receiver)
        step = self.random.choice(('"receiving database snapshot"', '"applying snapshot"'))

        def has_begun_or_caught_up():
            # It may need none: etcd keeps its whole Raft log for 30 seconds after it has sent a snapshot. Then it
            # makes its own snapshots. The first one may still be of entries that it had before.
            log = receiver.log_since(offset)
            return step in log or log.count('"triggering snapshot"') >= 2
        self.cluster.happens(has_begun_or_caught_up, TIMEOUT_SECONDS, pause=0.002)
        self.stop_member(receiver)
        caught = receiver.has_logged(offset, step) and not receiver.has_logged(offset, '"applied snapshot"')
        if hits_sender:
            senders = [m for m in self.cluster.others(receiver) if not m.is_etcd and m.leads()]
            return (senders[0], caught) if senders else (victim, caught and victim is receiver)
        return victim, caught

    def let_fall_behind(self, member):
        """Keeps the member away until the others have dropped the entries that it needs. Returns the size of its log
        before its return."""
        others = self.cluster.others(member)
        keeps_running = self.random.random() < 0.25  # then its watchers live through the snapshot
        if keeps_running:
            offset = member.log_size()
            self.cluster.router.cut(member, others)
            # While the connections last, TCP would deliver the entries later.
            self.cluster.happens(lambda: member.log_since(offset).count("peer became inactive") >= 2, HOPE_SECONDS)
        else:
            member.kill()
        self.load.wait_for_writes(SNAPSHOT_COUNT + 2 * CATCH_UP_ENTRIES, others)
        offset = member.log_size()
        if keeps_running:
            self.cluster.router.heal()
        else:
            member.start()
        return offset

    # Faults. Each heals itself, and returns whether it took effect.

    def go_on(self, but=None):
        self.injected.set()
        for member in self.cluster.members:
            if member is not but:
                member.resume()

    def endure(self, victim):
        """Lets the fault last for a while. The other two members must continue serving, if both are up to date."""
        self.go_on(but=victim)
        time.sleep(self.random.uniform(0.2, 1.5))
        if self.lagging in (None, victim):
            self.load.wait_for_writes(5, self.cluster.others(victim))

    def kill(self, victim):
        victim.kill()
        self.endure(victim)
        victim.start()
        return True  # kill() has checked the exit status

    def wipe(self, victim):
        victim.kill()
        shutil.rmtree(victim.data_dir)
        self.endure(victim)
        victim.start()
        return self.cluster.wait_until(f"{victim.name} votes again", victim.serves)

    def roll_back(self, victim):
        snapshot = victim.copy_data("/run/snapshot")
        self.go_on()
        self.load.wait_for_writes(10, self.cluster.members)
        self.cluster.wait_until_all_serve()
        victim.roll_back(snapshot).start()
        if self.random.random() < 0.5:
            other = self.random.choice(self.cluster.others(victim))
            other.kill()
            other.start()
        return self.cluster.wait_until(f"{victim.name} votes again", victim.serves)

    def mount_late(self, victim):
        """The volume arrives after the member has rejoined without it. A restart of all members must find the data."""
        volume = victim.copy_data(victim.data_dir + ".volume")
        self.wipe(victim)
        offset = victim.log_size()
        victim.is_detached = True
        subprocess.run(["mount", "--bind", volume, victim.data_dir], check=True)
        self.cluster.wait_until(f"{victim.name} rejoins in the volume", lambda: victim.has_logged(offset, "set the unusable data aside") and victim.serves())
        victim.is_detached = False
        victim.kill()
        subprocess.run(["umount", victim.data_dir], check=True)
        victim.roll_back(volume).start()
        return self.kill_all(victim)

    def attach_wrong_volume(self, victim):
        victim.roll_back(self.random.choice(self.cluster.others(victim)).copy_data("/run/snapshot"))
        self.endure(victim)
        victim.start()
        self.cluster.wait_until(f"{victim.name} votes again", victim.serves)
        return victim.has_logged(victim.log_begin, "it is a copy of the data of")

    def clone(self, victim):
        """Once the clone is known, it must not take over even while the original is down."""
        others = [(member, member.log_size()) for member in self.cluster.others(victim)]
        self.go_on()
        self.cluster.wait_until_all_serve()
        clone = victim.start_clone()
        self.cluster.wait_until("the clone is reported", lambda: all(member.has_logged(offset, "refusing a second process") for member, offset in others))
        self.kill(victim)
        assert not clone.has_said("ready to serve"), "the clone has joined the cluster"
        clone.kill()
        return True

    def kill_all(self, _):
        for member in self.cluster.members:
            member.send(signal.SIGKILL)
        for member in self.cluster.members:
            member.wait_for_exit(-signal.SIGKILL)
            member.start()
        return True

    def pause(self, victim):
        stopped = self.stop_member(victim)
        self.endure(victim)
        return stopped

    def freeze_disk(self, victim):
        victim.disk.freeze()
        self.go_on()
        blocked = self.cluster.happens(lambda: "D" in victim.thread_states(), HOPE_SECONDS)
        self.endure(victim)
        victim.disk.thaw()
        return blocked

    def fill_disk(self, victim):
        """The others needn't accept writes meanwhile, because the victim may raise NOSPACE."""
        offset = victim.log_size()
        victim.had_full_disk = True
        victim.disk.fill()
        self.go_on()

        def has_noticed():
            if victim.running():
                victim.disk.fill()  # takes what the member has freed
            return victim.has_logged(offset, "space left", *DISK_IS_FULL)
        noticed = self.cluster.happens(has_noticed, HOPE_SECONDS)
        time.sleep(self.random.uniform(0.2, 2.5))
        victim.disk.free()
        self.cluster.wait_until(f"{victim.name} sees free space", lambda: not victim.is_between(
            victim.log_begin, DISK_IS_FULL, ["the disk has space again"]))
        return noticed

    def damage(self, victim, spoil):
        """Calls spoil(descriptor, offset) at some random places of the database, and waits for the repair."""
        path = f"{victim.data_dir}/member/snap/db"
        with open(path, "r+b") as file:
            size = len(file.read().rstrip(b"\0"))
            for _ in range(5 if size else 0):
                spoil(file.fileno(), self.random.randrange(size))
        self.go_on()
        self.endure(victim)
        self.cluster.wait_until(f"{victim.name} is repaired", lambda: subprocess.run(
            [harness.UTL, "check", victim.data_dir], capture_output=True).returncode == 0)
        return size != 0

    def damage_records(self, victim):
        return self.damage(victim, lambda file, at: os.pwrite(file, bytes([os.pread(file, 1, at)[0] ^ 4]), at))

    def damage_pages(self, victim):
        return self.damage(victim, lambda file, at: os.pwrite(file, bytes(512), at - at % 512))

    def cut_power(self, victim):
        power_off([victim])
        self.endure(victim)
        return power_on([victim])

    def cut_all_power(self, _):
        power_off(self.cluster.members)
        return power_on(self.cluster.members)

    def partition(self, victim):
        """Drops the packets to the victim, those from it, or both. Clients still reach it."""
        directions = self.random.choice((["to"], ["from"], ["to", "from"]))
        for other, direction in itertools.product(self.cluster.others(victim), directions):
            self.cluster.router.drop(*((other, victim) if direction == "to" else (victim, other)))
        self.go_on()
        self.endure(victim)
        isolated = not victim.serves()
        self.cluster.router.heal()
        return isolated

    def swap(self, victim, proof):
        self.random.choice((victim.stop, victim.kill))()
        self.go_on()
        victim.change_program()
        victim.start()
        self.cluster.wait_until(f"{victim.name} serves", victim.serves)
        return victim.has_logged(victim.log_begin, proof)

    def swap_to_etcd(self, victim):
        return self.swap(victim, '"caller":"etcdserver/')

    def swap_to_holdfast(self, victim):
        return self.swap(victim, "converted an etcd data directory")
