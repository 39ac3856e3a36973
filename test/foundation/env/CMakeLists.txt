holdfast_test(env_test SOURCES async_test.cc DEPENDS base env)
