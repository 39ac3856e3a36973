# holdfast_bench: the load generator and its statistics, without main(), so that tests can use them.
add_library(holdfast_bench STATIC bench_options.cc kubernetes_load.cc load.cc report.cc unary_pipe.cc watch.cc)
target_include_directories(holdfast_bench PUBLIC ${CMAKE_SOURCE_DIR})
target_link_libraries(holdfast_bench PUBLIC holdfast_flags holdfast_grpc holdfast_os holdfast_cli
                                            holdfast_proto)
holdfast_app(holdfast-bench SOURCES main.cc DEPENDS bench)
holdfast_ship(holdfast-bench)
