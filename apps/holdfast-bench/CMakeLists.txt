# holdfast_bench: the load generator and its statistics, without main(), so that tests can use them.
add_library(holdfast_bench STATIC bench_options.cc cluster_load.cc kubernetes_load.cc load.cc report.cc unary_pipe.cc
                                  watch.cc)
holdfast_use_profile(holdfast_bench)
target_link_libraries(holdfast_bench PUBLIC holdfast_grpc holdfast_os holdfast_cli
                                            holdfast_client_grpc holdfast_proto)
holdfast_app(holdfast-bench SOURCES main.cc DEPENDS bench)
if(NOT HOLDFAST_SANITIZE AND NOT HOLDFAST_FUZZ)
  find_library(JEMALLOC jemalloc REQUIRED)
  target_link_libraries(holdfast-bench PRIVATE ${JEMALLOC})
endif()
holdfast_ship(holdfast-bench)
