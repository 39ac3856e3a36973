# Tests with unmodified clients, one per NAME_test.py file. Clients that aren't installed are skipped.
find_program(SYSTEM_PYTHON python3 PATHS /usr/bin NO_DEFAULT_PATH)  # can import Debian's packages
if(TARGET holdfast AND SYSTEM_PYTHON)
  foreach(name cpp_examples go_etcd java_jetcd node_etcd3 python_etcd3)
    add_test(NAME client_${name} COMMAND ${SYSTEM_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py -v)
    set_tests_properties(client_${name} PROPERTIES LABELS system TIMEOUT 720
                         ENVIRONMENT "HOLDFAST_BIN=$<TARGET_FILE:holdfast>")
  endforeach()
endif()
