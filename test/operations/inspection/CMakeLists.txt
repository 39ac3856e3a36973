holdfast_test(inspection_test SOURCES redaction_test.cc DEPENDS inspection)
