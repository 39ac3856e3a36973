"""Runs one scenario of chaos_test.py inside the sandbox:

    scenarios.py faults|production|no_fsync FOLDER SEED SECONDS

It writes the members' logs, the history and report.json to FOLDER. It exits with an error if a member misbehaves or the
cluster doesn't recover. The caller judges the report."""
import json
import os
import sys
import time
import traceback

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "e2e"))
import clients  # noqa: E402
import harness  # noqa: E402
from members import Cluster, connect, power_off, power_on  # noqa: E402
from nemesis import CATCH_UP_ENTRIES, FAULTS, PRODUCTION_FAULTS, SNAPSHOT_COUNT, Nemesis  # noqa: E402

# Makes rare work frequent, and a compaction long.
SMALL_LIMITS = [f"--snapshot-count={SNAPSHOT_COUNT}", f"--snapshot-catchup-entries={CATCH_UP_ENTRIES}", "--max-wals=2",
                "--compaction-batch-limit=20", "--backend-batch-limit=20", "--watch-progress-notify-interval=200ms"]
# The Helm chart's configuration, except that faults get a chance to hit backups, Raft snapshots and compactions.
PRODUCTION = ["--initial-cluster-state=auto", "--backup-interval=1s", f"--snapshot-count={SNAPSHOT_COUNT}",
              f"--snapshot-catchup-entries={CATCH_UP_ENTRIES}", "--compaction-batch-limit=20"]
# The database is never committed and the WAL never cut, so the power cut leaves files from which a member can start.
NO_FSYNC = ["--unsafe-no-fsync", "--backend-batch-interval=1h"]
# Twice through all pairs of faults and activities.
EXTRA_ROUNDS_MAX = 72


def faults(nemesis, seconds):
    """Runs rounds until the time is up and each fault and activity has had its turn. A slow machine needs longer."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        nemesis.run_round()
    for _ in range(EXTRA_ROUNDS_MAX):
        if nemesis.missing():
            nemesis.run_round()
    load, cluster = nemesis.load, nemesis.cluster
    load.record_backup(cluster.wait_until("a backup succeeds", lambda: load.back_up(cluster.members[0])))


def no_fsync(nemesis, _):
    """Cuts the power of all members after some writes. The clients end there, so that they don't hide the loss."""
    load, cluster = nemesis.load, nemesis.cluster
    for member in cluster.members:
        member.disk.sync()
    load.wait_for_writes(50, cluster.members)
    power_off(cluster.members)
    load.end()
    # Only a quorum returns, which would have every acknowledged write if it had fsynced. The third member might have
    # lost less than these two, and could then never follow them.
    del cluster.members[2], load.members[2]
    power_on(cluster.members)
    cluster.wait_until_all_serve()


def check_continuous_backup(store, expected):
    restored = harness.Server(harness.HOLDFAST, f"--restore-source={store}", "--initial-cluster-state=auto", "--restore-from-backup=latest")
    try:
        restored.start()
        with connect(restored) as client:
            assert list(client.Range(**clients.EVERYTHING).kvs) == list(expected), "the backup has other keys"
    finally:
        restored.close()


def main(name, folder, seed, seconds):
    store = os.path.join(folder, "backup")
    os.makedirs(store, exist_ok=True)
    scenario, flags, kinds = {"faults": (faults, SMALL_LIMITS, FAULTS), "no_fsync": (no_fsync, NO_FSYNC, FAULTS),
                              "production": (faults, [*PRODUCTION, f"--backup-url={store}", "--backup-unencrypted"], PRODUCTION_FAULTS)}[name]
    history_path = os.path.join(folder, "history")
    cluster, load = Cluster(folder, flags), None
    try:
        for member in cluster.members:
            member.start()
        cluster.wait_until_all_serve()
        load = clients.Load(cluster, seed)
        nemesis = Nemesis(cluster, load, seed, kinds)
        scenario(nemesis, seconds)
        load.finish()
        cluster.check_hashes()
        everything = cluster.wait_until("the keys are read", lambda: cluster.members[0].ask("Range", **clients.EVERYTHING))
        for member in cluster.members:
            member.stop()
        if name == "production":
            check_continuous_backup(store, everything.kvs)
    finally:
        cluster.keep_data()
        if load:
            load.save(history_path)
        cluster.check_sanitizers()
    report = {"verdict": clients.check_history(history_path), "outcomes": load.recorder.counts, "seen": nemesis.seen,
              "missing": nemesis.missing()}
    with open(os.path.join(folder, "report.json"), "w") as file:
        json.dump(report, file)
    print(json.dumps(report))


if __name__ == "__main__":
    status = 0
    try:
        main(sys.argv[1], sys.argv[2], int(sys.argv[3]), float(sys.argv[4]))
    except Exception:
        traceback.print_exc()
        status = 1
    sys.stdout.flush()
    os._exit(status)  # after a failure, threads may still wait for members
