holdfast_test(peer_test
  SOURCES codec_test.cc lease_messages_test.cc parts_test.cc promote_test.cc remote_calls_test.cc transport_test.cc
  DEPENDS peer grpc os)
