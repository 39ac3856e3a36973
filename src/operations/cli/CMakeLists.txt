holdfast_library(cli PROFILE cold
  SOURCES command_tree.cc completion.cc flags.cc standard_input.cc table.cc
  DEPENDS base env config)
