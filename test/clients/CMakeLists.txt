# Tests with unmodified clients.
holdfast_python_test(client_python_etcd3 python_etcd3_test.py NEEDS programs PARTS clients)
holdfast_python_test(client_node_etcd3 node_etcd3_test.py NEEDS programs PARTS clients)
holdfast_python_test(client_go_etcd go_etcd_test.py NEEDS programs PARTS clients BUSY)
holdfast_python_test(client_java_jetcd java_jetcd_test.py NEEDS programs PARTS clients BUSY)
holdfast_python_test(client_cpp_examples cpp_examples_test.py NEEDS programs holdfast-client PARTS clients BUSY)
