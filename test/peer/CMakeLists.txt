holdfast_test(peer_codec_test SOURCES codec_test.cc lease_messages_test.cc DEPENDS peer grpc)
holdfast_test(peer_parts_test SOURCES parts_test.cc DEPENDS peer grpc)
holdfast_test(peer_transport_test SOURCES transport_test.cc DEPENDS peer grpc os)
holdfast_test(peer_remote_calls_test SOURCES promote_test.cc remote_calls_test.cc DEPENDS peer grpc os)
