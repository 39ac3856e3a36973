// The examples in holdfastutl's help, in the format of cli::Program::examples. test/e2e/help_test.py checks them.
#pragma once

#include <string_view>

namespace holdfast::utl {

inline constexpr std::string_view kExamples = R"(
backup import --backup-url=/mnt/holdfast --backup-key-file=backup.key
backup list --backup-url=/mnt/holdfast --backup-key-file=backup.key
backup new-revision --backup-url=/mnt/holdfast --backup-key-file=backup.key
# Restore the latest state to a data directory.
backup restore --backup-url=/mnt/holdfast --backup-key-file=backup.key --data-dir=new
# Write a snapshot of the state 15 minutes ago, from an unencrypted backup.
backup restore --backup-url=s3://backups/production --to-time=15m --output=old.db
backup verify --backup-url=/mnt/holdfast --backup-key-file=backup.key --trial
certs create --members=m1=10.0.0.1,m2=10.0.0.2,m3=10.0.0.3 --clients=root
# Add a client certificate later.
certs create --clients=app
certs list --dir=certs
certs renew
certs renew m1 app --days=90
certs revoke app
# After renewing, revoke only the previous certificates.
certs revoke root --replaced
certs rotate-ca trust
check /var/lib/holdfast/m1
completion bash >/etc/bash_completion.d/holdfastutl
defrag --data-dir=/var/lib/holdfast/m1
du backup.db /registry/
hashkv backup.db --rev=1200
migrate --data-dir=/var/lib/etcd
# Compare two surviving data directories, and see what would be lost.
recover old/m1 old/m2 --dry-run
# Create the new cluster.
recover old/m1 old/m2 --data-dir=recovered
snapshot restore backup.db --data-dir=restored
# Keep the revision and the history, to inspect them in a test cluster.
snapshot restore backup.db --data-dir=inspected --bump-revision=0
snapshot status backup.db --write-out=table
start-over /var/lib/holdfast/m1
)";

}  // namespace holdfast::utl
