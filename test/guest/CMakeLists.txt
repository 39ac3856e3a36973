# Each of these tests boots a guest of its own, which keeps a core busy. See guest.py.
holdfast_python_test(guest_systemd systemd_test.py NEEDS programs holdfast-client PARTS systemd BUSY TIMEOUT 3600)
holdfast_python_test(guest_docker docker_test.py NEEDS programs PARTS docker BUSY TIMEOUT 3600)
holdfast_python_test(guest_kubelet kubelet_test.py NEEDS programs PARTS kubelet BUSY TIMEOUT 10800)
