holdfast_library(env
  SOURCES file_system.cc metrics.cc optional_calls.cc text_file.cc
  DEPENDS base)
