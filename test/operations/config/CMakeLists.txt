holdfast_test(config_test
  SOURCES command_line_test.cc file_test.cc flag_defaults_test.cc help_test.cc mistakes_test.cc start_test.cc
          validate_test.cc values_test.cc
  DEPENDS config)
