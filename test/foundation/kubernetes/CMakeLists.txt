holdfast_test(kubernetes_test SOURCES value_text_test.cc DEPENDS kubernetes)
