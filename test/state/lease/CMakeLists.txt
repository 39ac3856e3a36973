holdfast_test(lease_test SOURCES lessor_test.cc model_test.cc DEPENDS lease)
