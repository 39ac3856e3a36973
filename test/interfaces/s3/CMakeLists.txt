holdfast_test(s3_test SOURCES aws_http_test.cc remote_store_test.cc DEPENDS s3 backup http os)
holdfast_app(prefetch_reader PROFILE test SOURCES prefetch_reader.cc DEPENDS base s3 os)
