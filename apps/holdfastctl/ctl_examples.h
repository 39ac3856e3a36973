// The examples in holdfastctl's help, in the format of cli::Program::examples. test/e2e/help_test.py checks them.
#pragma once

#include <string_view>

namespace holdfast::ctl {

inline constexpr std::string_view kExamples = R"(
auth enable --root-password-file=root.password
backup adopt
backup snapshot
backup verify --backup-url=/mnt/holdfast --backup-key-file=backup.key
check datascale --load=m
check perf --load=m
compaction 1200
completion bash >/etc/bash_completion.d/holdfastctl
console
# On a remote machine, after connecting with ssh -L 8080:127.0.0.1:8080:
console --port=8080
defrag --cluster --command-timeout=5m
del greeting
# Delete every key under /cache/.
del /cache/ --prefix
doctor
# Collect a support bundle.
doctor --bundle=support.tar.gz
# Read the runbook for a finding.
doctor --explain=no-answer
downgrade enable 3.6
downgrade validate 3.6
du
du /registry/ --depth=2 --limit=10
elect scheduler node1
elect scheduler --listen
endpoint hashkv --cluster --compare
endpoint health --cluster
endpoint status --cluster --write-out=table
get greeting
# List the keys under a prefix.
get /app/ --prefix --keys-only
# Read an earlier value.
get greeting --rev=42
history /app/config
# Find what was deleted in the last two hours.
history /app/ --prefix --only-deleted --since=2h
lease grant 60
lease keep-alive 694d77aa9e38260f
lease revoke 694d77aa9e38260f
lease timetolive 694d77aa9e38260f --keys
lock nightly-report -- ./report.sh --full
make-mirror --prefix=/app/ 10.0.1.1:2379
member add m4 --learner --peer-urls=https://10.0.0.4:2380
member list --write-out=table
member promote 8e9e05c52164694d
member remove 8e9e05c52164694d
member replace m3 m4 --peer-urls=https://10.0.0.4:2380
member update 8e9e05c52164694d --peer-urls=https://10.0.0.4:2380
move-leader 8e9e05c52164694d
put greeting hello
put motd </etc/motd
# Put -- before a value that begins with a dash.
put temperature -- -5
quota list
role add app
role delete app
role get app
role grant-permission app readwrite /app/ --prefix
role revoke-permission app /app/ --prefix
scrub --cluster
snapshot save backup.db
snapshot save --endpoints=10.0.0.1:2379 "backup_$(date +%F).db"
# Save the data of a learner, or of a member without a quorum.
snapshot save --consistency=s survivor.db
snapshot restore backup.db --data-dir=restored
# Keep the revision and the history, to inspect them in a test cluster.
snapshot restore backup.db --data-dir=inspected --bump-revision=0
snapshot status backup.db --write-out=table
top --cluster
# Print the ten heaviest writers once.
top --cluster --sort=writes --limit=10 --count=1
txn --interactive
txn <transaction.txt
# Preview reverting a prefix to its state 15 minutes ago.
undo --prefix=/app/ --to-time=15m --dry-run
# Revert one key.
undo --exact-key=/app/config --to-revision=1200
# Restore a deleted Kubernetes namespace.
undo --namespace=shop --to-time=2026-12-25T10:00:00Z
user add alice
# Add a user who logs in with a client certificate.
user add app --no-password
user delete alice
user get alice --detail
user grant-role alice app
user passwd alice
user revoke-role alice app
watch /app/ --prefix
# Run a command after each change.
watch /app/config -- systemctl reload app
)";

}  // namespace holdfast::ctl
