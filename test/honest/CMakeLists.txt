holdfast_python_test(honest_on_holdfast honest_loads_test.py SELECT "not Etcd" NEEDS programs PARTS e2e honest)
holdfast_python_test(honest_on_etcd honest_loads_test.py SELECT Etcd PARTS honest TIMEOUT 900)
