holdfast_test(tls_test
  SOURCES tls_test.cc
  DEPENDS grpc PARTS core)

holdfast_app(compare_chains PROFILE test SOURCES compare_chains.cc DEPENDS tls)
holdfast_python_test(random_chains_test random_chains_test.py NEEDS compare_chains PARTS e2e BUSY TIMEOUT 1800)
