holdfast_test(kubernetes_test SOURCES object_test.cc value_text_test.cc DEPENDS kubernetes)
