holdfast_test(pki_test SOURCES certificate_directory_test.cc DEPENDS pki os)
