"""Says which Kubernetes binaries the tests and benchmarks use. By default, they install the newest series that conda-forge has.

HOLDFAST_KUBERNETES=DIR selects other binaries: kube-apiserver, kube-controller-manager, kube-scheduler, kubectl and kubeadm, and for the
`kubelet` part also kubelet and kube-proxy. The kubeadm test upgrades to them from HOLDFAST_PREVIOUS_KUBERNETES, which defaults to DIR.
"""
import os
import pathlib

BUILD = pathlib.Path(__file__).resolve().parents[1] / "build"
PREVIOUS_SERIES, SERIES = "1.33", "1.34"
OVERRIDE = os.environ.get("HOLDFAST_KUBERNETES")
PROGRAMS = pathlib.Path(OVERRIDE or BUILD / f"kubernetes-{SERIES}/bin")
PREVIOUS_PROGRAMS = pathlib.Path(os.environ.get("HOLDFAST_PREVIOUS_KUBERNETES") or OVERRIDE or BUILD / f"kubernetes-{PREVIOUS_SERIES}/bin")
