"""Runs the servers that some guides need on the admin host: a Kubernetes control plane that uses the reference deployment, and S3."""
import contextlib
import shutil

from machines import ROOT, harness

import kubernetes_release  # harness has added tools/ to the path

KUBERNETES = r"""
echo "export PATH=$PWD:\$PATH KUBECONFIG=$PWD/kubeconfig" >/etc/profile.d/holdfast.sh && . /etc/profile.d/holdfast.sh
openssl genrsa -out accounts.key && echo token,admin,1,system:masters >tokens
kubectl config set-cluster test --server=https://127.0.0.1:6443 --insecure-skip-tls-verify
kubectl config set-credentials admin --token=token
kubectl config set-context test --cluster=test --user=admin && kubectl config use-context test
certs=~/holdfast/certs/clients/root
kube-apiserver --etcd-servers=https://10.0.0.{1,2,3}:2379 \
  --etcd-cafile=$certs/ca.crt --etcd-certfile=$certs/client.crt --etcd-keyfile=$certs/client.key \
  --cert-dir=. --advertise-address=10.0.0.10 --service-cluster-ip-range=10.96.0.0/16 --token-auth-file=tokens \
  --service-account-issuer=test --service-account-{,signing-}key-file=accounts.key &>/run/units/api.log </dev/null & echo $! >>pids

until curl -fsk --oauth2-bearer token https://127.0.0.1:6443/readyz; do sleep 1; done

kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 \
  --controllers=namespace,garbagecollector,serviceaccount &>/run/units/controllers.log </dev/null & echo $! >>pids

until curl -fsk --oauth2-bearer token https://127.0.0.1:6443/api/v1/namespaces/default/serviceaccounts/default; do sleep 1; done
"""
S3 = """
mkdir -p buckets/my-bucket
./rclone serve s3 --addr=:9000 --auth-key=holdfast,secret buckets &>/run/units/s3.log </dev/null & echo $! >>pids
until curl -s 127.0.0.1:9000; do sleep 1; done
"""
SERVICES = {
    "kubernetes": (KUBERNETES, [kubernetes_release.PROGRAMS / each for each in ("kubectl", "kube-apiserver", "kube-controller-manager")]),
    "s3": (S3, [ROOT / "build/rclone/bin/rclone"]),
}


@contextlib.contextmanager
def running(machines, names):
    """Starts the services, and afterwards removes them and their data. After a failure, they end with the machines."""
    directory = machines.directory / "admin/var/lib/services"
    for script, programs in map(SERVICES.get, names):
        directory.mkdir(exist_ok=True)
        for program in programs:
            harness.require(program.exists(), f"no {program.name}: `make test-long backup` installs it with micromamba")
            shutil.copy(program, directory)  # the machines' own mounts may hide the original
        for block in script.split("\n\n"):  # each has its own timeout
            machines.run("admin", "cd /var/lib/services\n" + block)
    yield
    if names:
        machines.run("admin", "kill -KILL $(cat /var/lib/services/pids) && rm -rf /var/lib/services /etc/profile.d/holdfast.sh")
    if "kubernetes" in names:
        machines.run("m1", "holdfastctl del --prefix /registry/ && holdfastctl del compact_rev_key")
