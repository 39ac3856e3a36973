holdfast_test(cli_test SOURCES flags_test.cc command_test.cc DEPENDS cli)
