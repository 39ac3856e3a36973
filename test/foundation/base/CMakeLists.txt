holdfast_test(base_test SOURCES errors_test.cc quoting_test.cc small_parts_test.cc url_test.cc wire_test.cc written_text_test.cc
  DEPENDS base)
