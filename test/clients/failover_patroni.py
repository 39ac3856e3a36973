"""The Patroni worker of failover_test.py. For each line of input, it makes the requests of one cycle of a primary."""
import sys

from patroni.dcs.etcd3 import Etcd3
from patroni.exceptions import DCSError
from patroni.postgresql.mpp import get_mpp

endpoints, user, password = sys.argv[1].split(","), *sys.argv[2:]
dcs = Etcd3({"hosts": [url.removeprefix("http://") for url in endpoints], "username": user, "password": password,
             "scope": "db", "name": "pg1", "ttl": 300, "loop_wait": 10, "retry_timeout": 10}, get_mpp({}))
dcs._client.set_base_uri(endpoints[0])  # it stays with one member, which would otherwise be a random one
assert dcs.attempt_to_acquire_leader()


def cycle(key):
    """Returns an error, or an empty string."""
    try:
        cluster = dcs.get_cluster()
        if not dcs.touch_member({"state": key}):
            return "touch_member failed"
        return "" if not cluster.leader or dcs.update_leader(cluster, None) else "update_leader failed"
    except DCSError as error:
        return repr(error)


for line in sys.stdin:
    print(cycle(line.strip()), flush=True)
