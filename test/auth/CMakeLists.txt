holdfast_test(auth_model_test SOURCES model_test.cc DEPENDS auth)
holdfast_test(auth_store_test SOURCES store_test.cc DEPENDS auth)
holdfast_test(auth_tokens_test SOURCES json_web_tokens_test.cc password_test.cc
                                       simple_tokens_test.cc DEPENDS auth)
