holdfast_test(history_test SOURCES key_history_test.cc namespace_plan_test.cc undo_test.cc DEPENDS history os)
