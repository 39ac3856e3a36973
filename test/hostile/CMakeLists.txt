holdfast_python_test(e2e_hostile_clients hostile_clients_test.py NEEDS programs PARTS hostile BUSY TIMEOUT 900)
