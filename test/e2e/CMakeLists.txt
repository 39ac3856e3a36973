find_program(SYSTEM_PYTHON python3 PATHS /usr/bin NO_DEFAULT_PATH)  # can import Debian's packages
if(NOT SYSTEM_PYTHON)
  find_program(SYSTEM_PYTHON python3 REQUIRED)
endif()
# One test per NAME_test.py file.
set(e2e_tests
    addresses
    auth
    auth_tokens
    beside_etcd
    bootstrap
    catch_up
    changes
    check
    cluster
    cluster_metrics
    console
    corruption
    ctl
    data_dir
    diagnoses
    discovery
    docs
    doctor
    faults
    gateway
    hanging_disk
    hostile
    image
    kubernetes
    kv
    large_answers
    lease
    lease_scale
    limits
    load_generator
    membership
    metrics
    mixed
    monitoring
    network
    not_grpc
    peer_refusals
    peer_tls
    ports
    profiles
    proxy
    proxy_watch
    recover
    restore
    rolling
    snapshot
    space
    stop
    takeover
    tcp_gateway
    tls
    top
    tracing
    watch
    watch_scale
)
foreach(name IN LISTS e2e_tests)
  if(TARGET holdfast)
    add_test(NAME e2e_${name} COMMAND ${SYSTEM_PYTHON} ${CMAKE_CURRENT_SOURCE_DIR}/${name}_test.py -v)
    set_tests_properties(e2e_${name} PROPERTIES LABELS system TIMEOUT 480
                         ENVIRONMENT "HOLDFAST_BIN=$<TARGET_FILE:holdfast>;HOLDFAST_SIM=${CMAKE_RUNTIME_OUTPUT_DIRECTORY}/holdfast-sim")
  endif()
endforeach()
if(TARGET holdfast)
  add_test(NAME e2e_hostile_clients COMMAND ${SYSTEM_PYTHON} ${CMAKE_SOURCE_DIR}/test/hostile/hostile_clients_test.py -v)
  set_tests_properties(e2e_hostile_clients PROPERTIES LABELS system TIMEOUT 480
                       ENVIRONMENT "HOLDFAST_BIN=$<TARGET_FILE:holdfast>")
  # The order of a shutdown can only be checked with sanitizers.
  set_property(TEST e2e_stop APPEND PROPERTY LABELS sanitized)
  set_tests_properties(e2e_kubernetes PROPERTIES TIMEOUT 720)  # compiles Kubernetes' API types, once per machine
endif()
