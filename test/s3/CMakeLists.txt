holdfast_test(s3_test SOURCES aws_http_test.cc DEPENDS s3)
