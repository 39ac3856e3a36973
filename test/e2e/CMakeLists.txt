# holdfast_e2e_tests(name... OPTIONS ...): the test e2e_NAME for each NAME_test.py, with the options of holdfast_python_test.
function(holdfast_e2e_tests)
  cmake_parse_arguments(ARG "" "" "OPTIONS" ${ARGN})
  foreach(name IN LISTS ARG_UNPARSED_ARGUMENTS)
    holdfast_python_test(e2e_${name} ${name}_test.py NEEDS programs ${ARG_OPTIONS})
  endforeach()
endfunction()

# `make test`. `make test-long tsan` runs those with the label `threads` again, with a server under TSan.
holdfast_e2e_tests(cluster hanging_disk peer_tls snapshot stop watch OPTIONS PARTS core threads)
holdfast_e2e_tests(audit auth auth_tokens beside_etcd bootstrap certificates certs check corruption ctl data_dir gateway help kv
                   lease limits membership metrics mixed not_grpc peer_refusals ports restore takeover tls
                   OPTIONS PARTS core)
holdfast_e2e_tests(abandoned_requests quotas tls_reload OPTIONS PARTS core threads)
holdfast_e2e_tests(auto identity peer_access OPTIONS PARTS optimized coverage threads)
holdfast_e2e_tests(access compression footprint intended_differences learner scripts OPTIONS PARTS core)
holdfast_e2e_tests(version OPTIONS PARTS core ENVIRONMENT HOLDFAST_UNOPTIMIZED=$<CONFIG:Debug>)
holdfast_e2e_tests(upgrade OPTIONS PARTS upgrade ENVIRONMENT HOLDFAST_PREVIOUS=${PROJECT_SOURCE_DIR}/build/previous/bin/holdfast)
holdfast_e2e_tests(catch_up OPTIONS PARTS optimized coverage SELECT "not endurance")
holdfast_e2e_tests(disk_faults OPTIONS PARTS optimized coverage threads SELECT "not endurance")
holdfast_e2e_tests(backup OPTIONS PARTS optimized coverage threads SELECT "not (retention or pruned)")
holdfast_e2e_tests(undo OPTIONS PARTS core threads SELECT "not Slow")
holdfast_e2e_tests(faults OPTIONS PARTS core SELECT "not five_members")

# `make test-long`.
holdfast_e2e_tests(released_data safe_starts scrub wal_corruption OPTIONS PARTS optimized coverage)
holdfast_e2e_tests(addresses changes cluster_metrics diagnoses differential discovery doctor doctor_random
                   large_responses lease_scale load_generator names network profiles proxy proxy_watch recover rolling tcp_gateway top tracing watch_scale
                   OPTIONS PARTS e2e)
holdfast_e2e_tests(findings_network standard_alerts OPTIONS PARTS e2e TIMEOUT 900)
# These mostly wait, for ten minutes in all, so they run in two halves.
set(first_half "MachinesAndVolumes or DisksAndClocks or FalseAlarms")
holdfast_python_test(e2e_findings_1 findings_test.py SELECT ${first_half} NEEDS programs PARTS e2e TIMEOUT 900)
holdfast_python_test(e2e_findings_2 findings_test.py SELECT "not (${first_half})" NEEDS programs PARTS e2e TIMEOUT 900)
holdfast_e2e_tests(space OPTIONS PARTS e2e SELECT "not reads_")
holdfast_e2e_tests(docs OPTIONS PARTS e2e)
holdfast_python_test(e2e_backup_expiry backup_test.py SELECT "retention or pruned" NEEDS programs PARTS e2e)
holdfast_python_test(e2e_undo_slow undo_test.py SELECT Slow NEEDS programs PARTS e2e)
holdfast_e2e_tests(s3 OPTIONS PARTS backup)
holdfast_python_test(e2e_object_stores object_stores_test.py NEEDS programs prefetch_reader PARTS backup TIMEOUT 1500
                     ENVIRONMENT HOLDFAST_PREFETCH_READER=$<TARGET_FILE:prefetch_reader>)
holdfast_e2e_tests(console monitoring OPTIONS PARTS console)
holdfast_e2e_tests(kubeadm OPTIONS PARTS kubeadm TIMEOUT 1200)
holdfast_e2e_tests(kernel memory_limit OPTIONS PARTS hosts TIMEOUT 1200)
holdfast_e2e_tests(bitnami_chart helm console_kubernetes quotas_kubernetes undo_kubernetes OPTIONS PARTS helm TIMEOUT 1200)
holdfast_e2e_tests(hostile OPTIONS PARTS hostile)
holdfast_e2e_tests(image OPTIONS PARTS packages TIMEOUT 900)
holdfast_python_test(e2e_faults_five_members faults_test.py SELECT five_members NEEDS programs PARTS endurance TIMEOUT 900)
holdfast_python_test(e2e_catch_up_endurance catch_up_test.py SELECT endurance NEEDS programs PARTS endurance TIMEOUT 900)
holdfast_python_test(e2e_disk_faults_endurance disk_faults_test.py SELECT endurance NEEDS programs PARTS endurance TIMEOUT 1800)
holdfast_python_test(e2e_space_slow_readers space_test.py SELECT reads_ NEEDS programs PARTS endurance TIMEOUT 1200)

foreach(release IN LISTS etcd_releases)
  holdfast_etcd_path(etcd ${release})
  foreach(name differential mixed rolling takeover)
    holdfast_python_test(e2e_${name}_${release} ${name}_test.py NEEDS programs PARTS etcd-releases
                         ENVIRONMENT HOLDFAST_ETCD=${etcd})
  endforeach()
  holdfast_python_test(e2e_snapshot_${release} snapshot_test.py SELECT AmongEtcd NEEDS programs PARTS etcd-releases
                       ENVIRONMENT HOLDFAST_ETCD=${etcd})
endforeach()

# The harness gives servers four I/O threads. These run with the fewest, and with more than the default ever has.
foreach(threads 1 16)
  foreach(name kv stop watch)
    holdfast_python_test(e2e_${name}_${threads}_io_threads ${name}_test.py NEEDS programs PARTS optimized
                         ENVIRONMENT HOLDFAST_E2E_IO_THREADS=${threads})
  endforeach()
endforeach()
