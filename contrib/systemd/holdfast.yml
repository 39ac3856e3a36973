# Settings of holdfast.service: a single member that only this machine can reach.
# The keys are those of etcd's configuration file, which are the names of the flags: see holdfast(1).
# After a change: systemctl restart holdfast

name: holdfast
data-dir: /var/lib/holdfast/default

# Where clients connect, and the addresses that the member gives to them. To serve other machines, set both:
#   listen-client-urls: http://10.0.0.1:2379,http://localhost:2379
#   advertise-client-urls: http://10.0.0.1:2379
listen-client-urls: http://localhost:2379
advertise-client-urls: http://localhost:2379

# Of this machine's accounts, only root and this group may connect to localhost: usermod -aG holdfast USER
# Remove the line to admit all accounts, for example once authentication is enabled.
local-access-group: holdfast

# Users and roles don't apply at the peer port, so a single member has none. For a cluster, use holdfast@.service.
listen-peer-urls: none

# TLS for clients, with a certificate required from each of them. The URLs above must then begin with https://, and the
# user holdfast must be able to read the files.
#client-transport-security:
#  cert-file: /etc/holdfast/server.crt
#  key-file: /etc/holdfast/server.key
#  trusted-ca-file: /etc/holdfast/ca.crt
#  client-cert-auth: true

# Database size in bytes above which writes are rejected. The default is 2 GiB.
#quota-backend-bytes: 8589934592

# Old revisions are deleted after this time. With "0", all are kept until a client requests a compaction.
auto-compaction-retention: 1h
