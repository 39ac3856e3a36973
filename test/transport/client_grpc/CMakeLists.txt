# The tests of client/recipes share this program, because they use the same fixture of real servers.
holdfast_test(client_grpc_test SOURCES caching_test.cc client_test.cc default_timeout_test.cc endpoint_test.cc wrong_results_test.cc
                                       ../../client/recipes/concurrency_test.cc
              DEPENDS client_grpc recipes NEEDS holdfast PARTS core
              ENVIRONMENT HOLDFAST_ETCD=${reference_etcd})
foreach(release IN LISTS etcd_releases)
  holdfast_etcd_path(etcd ${release})
  set(name client_grpc_test_${release})
  holdfast_command_test(${name} COMMAND client_grpc_test --gtest_filter=*/Etcd --gtest_output=xml:${reports}/${name}.xml
                        NEEDS client_grpc_test PARTS etcd-releases ENVIRONMENT HOLDFAST_ETCD=${etcd})
endforeach()
