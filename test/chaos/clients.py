"""Extends the recorded clients of test/e2e/history.py with compactions, reads and watches of the past, large values
and backups. holdfast-sim checks the history.

After a compaction, no member can list all changes any more. So they are taken from the watcher of all keys, and no
compaction goes beyond what that watcher has received. The checker doesn't trust that list: it must have every revision,
agree with all responses, and lead to the members' final data."""
import itertools
import os
import random

import harness
import history
from cluster_harness import harness_wait
from history import KEYS, text
from members import TIMEOUT_SECONDS, connect, run_tool
from rpc import grpc, pb

# Keys that are seldom written. They give compactions, Defragment and snapshots 2 MB to work on.
BALLAST = [b"b%03d" % number for number in range(600)]
VALUE_BYTES_MAX = 7000  # more than a page of the database
PAST_REVISIONS_MAX = 200  # how far reads and watches look back; keeps the history small
EVERYTHING = {"key": b"\0", "range_end": b"\0"}


class Worker(history.Worker):
    def draw(self):
        kind = self.random.random()
        if kind < 0.004:
            return "Compact", pb.CompactionRequest(revision=self.load.next_compaction())
        if kind < 0.06:
            return "Range", pb.RangeRequest(key=b"k", range_end=b"l", revision=self.load.past_revision(self.random))
        if kind < 0.07:
            return "Range", pb.RangeRequest(key=self.random.choice(BALLAST), range_end=b"c", limit=8)
        if kind < 0.12:
            value = self.value().ljust(self.random.randrange(VALUE_BYTES_MAX), b".")
            return "Put", pb.PutRequest(key=self.random.choice(BALLAST), value=value)
        return super().draw()

    def learn(self, method, request, response):
        if method != "Compact":
            super().learn(method, request, response)


class LateWatcher(history.Watcher):
    """Makes short watches that begin in the past. A compaction may cancel them."""

    def run(self):
        for number in itertools.count():
            if self.load.stopping.wait(1):
                return
            start = self.next_revision = self.load.past_revision(self.random)
            self.told = []
            _, client = self.load.connect(self.random)
            try:
                self.listen(client, 0.5)
            except grpc.RpcError:
                pass
            client.close()
            self.load.recorder.add("watch", f"{self.id}{number}", text(self.key), text(self.end), start, 0)
            for response in self.told:
                self.load.recorder.add("told", f"{self.id}{number}", text(response.SerializeToString()))


class Load(history.Load):
    def __init__(self, cluster, seed):
        """Writes the ballast and starts the clients, which make about 70 calls a second."""
        super().__init__(cluster.members, workers=0, seed=seed, think_seconds=0.1)
        self.cluster, self.compacted = cluster, 1
        sizes = random.Random(seed)
        for first in range(0, len(BALLAST), 50):
            self.write({key: b"." * sizes.randrange(VALUE_BYTES_MAX) for key in BALLAST[first:first + 50]})
        self.ballast_end = self.write({KEYS[0]: b"first"})
        cluster.wait_until("the watcher has the ballast", lambda: self.revision() >= self.ballast_end)
        self.workers = [Worker(self, number, seed * 10 + number) for number in (1, 2, 3, 4)]
        self.workers.append(LateWatcher(self, "late", b"\0", b"\0", seed))

    def call(self, member, method, request):
        """Makes a recorded call. Returns the response, or None."""
        with connect(member) as client:
            return self.recorder.call(0, member.number, client, method, request, seconds=10)

    def write(self, pairs):
        """Puts the pairs in one transaction, and repeats that until it is acknowledged. Returns the revision."""
        request = pb.TxnRequest(success=[{"request_put": {"key": k, "value": v}} for k, v in pairs.items()])
        response = self.cluster.wait_until("a write succeeds", lambda: self.call(self.members[0], "Txn", request))
        return response.header.revision

    def revision(self):
        """Returns the last revision that the watcher of all keys has received."""
        return self.watchers[0].next_revision - 1

    def past_revision(self, chooser):
        """Returns a recent revision. Often it is the one of the last compaction, or the one before."""
        compacted, latest = self.compacted, self.revision()  # in this order, because both grow meanwhile
        oldest = max(compacted - 1, latest - PAST_REVISIONS_MAX, self.ballast_end)
        return min(latest, chooser.choice((oldest, oldest + 1, chooser.randint(oldest, latest))))

    def next_compaction(self):
        """Returns the highest revision whose compaction takes nothing from the long watches."""
        self.compacted = max(1, min(watcher.next_revision for watcher in self.watchers) - 1)
        return self.compacted

    def wait_for_writes(self, count, members):
        """Waits until the clients have made that many more revisions, and each of these members has them."""
        def revision_of(member):
            response = member.ask("Range", key=b"?")
            return response.header.revision if response else 0
        goal = self.cluster.wait_until(f"{members[0].name} serves", lambda: revision_of(members[0])) + count
        for member in members:
            self.cluster.wait_until(f"{member.name} has revision {goal}", lambda: revision_of(member) >= goal)

    def back_up(self, member, after_first_piece=lambda: None):
        """Takes a backup. Returns its bytes, or None if the call failed."""
        # With a small window, the member can't finish while the client doesn't read.
        with connect(member, **{"grpc.http2.bdp_probe": 0, "grpc.http2.lookahead_bytes": 65536}) as client:
            call = client.channel.unary_stream("/etcdserverpb.Maintenance/Snapshot",
                                               response_deserializer=pb.SnapshotResponse.FromString)
            try:
                pieces = call(b"", timeout=TIMEOUT_SECONDS)
                first = next(pieces)
                after_first_piece()
                return first.blob + b"".join(piece.blob for piece in pieces)
            except grpc.RpcError:
                return None

    def record_backup(self, backup):
        """Restores the backup, and records a read of the keys that change most as a serializable one. The checker then
        compares it with the model at the backup's revision."""
        server = harness.Server(f"{harness.PROGRAMS}/holdfast")  # without a sanitizer, which starts slowly
        server.number = 0
        try:
            path, peer = os.path.join(server.folder, "backup"), f"http://127.0.0.1:{server.peer_port}"
            with open(path, "wb") as file:
                file.write(backup)
            run_tool(harness.UTL, "snapshot", "restore", path, "--data-dir", f"{server.folder}/data", "--name", "m",
                     "--initial-cluster", f"m={peer}", "--initial-advertise-peer-urls", peer, "--bump-revision=0")
            server.launch()
            request = pb.RangeRequest(key=BALLAST[-20], range_end=b"\0", serializable=True)
            harness_wait(lambda: self.call(server, "Range", request), TIMEOUT_SECONDS,
                         lambda: f"a restored member doesn't serve:\n{server.log()[-3000:]}")
        finally:
            server.close()

    def finish(self):
        """Stops the clients, and records the members' data and the last events. All faults must be healed."""
        self.end()

        def final_stores():
            revision = self.write({key: b"last" for key in KEYS})
            stores = [member.ask("Range", **EVERYTHING) for member in self.members]
            # A write that timed out may still arrive.
            return stores if all(store and store.header.revision == revision for store in stores) else None
        stores = self.cluster.wait_until("all members are at the last revision", final_stores)
        for member, store in zip(self.members, stores):
            self.recorder.add("store", member.name, text(store.SerializeToString()))
        for watcher in self.watchers:
            watcher.complete_to = stores[0].header.revision
        # The checker names the event that a watcher is still waiting for.
        self.cluster.happens(lambda: all(watcher.done() for watcher in self.watchers), TIMEOUT_SECONDS)
        self.check_watchers()

    def check_watchers(self):
        """The checker accepts a watch cancelled by compaction, but next_compaction() gives the long ones no reason."""
        for watcher in self.watchers:
            assert not any(response.compact_revision for response in watcher.told), f"watch {watcher.id} was cancelled"

    def check_clients(self):
        self.check_watchers()
        assert all(client.thread.is_alive() for client in self.watchers + self.workers), "a client has crashed"

    def save(self, path):
        """Stops all clients and writes the history."""
        self.abandon()
        for response in self.watchers[0].told:
            self.recorder.add("change", text(response.SerializeToString()))
        with open(path, "w") as file:
            file.writelines(self.recorder.lines)


def check_history(path):
    """Returns the checker's verdict, which begins with "good" if the history is correct."""
    result = history.check(path)
    return (result.stdout + result.stderr).strip()
