holdfast_test(auth_test
  SOURCES json_web_tokens_test.cc model_test.cc password_test.cc simple_tokens_test.cc store_test.cc
  DEPENDS auth)
