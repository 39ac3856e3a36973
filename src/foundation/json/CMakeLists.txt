holdfast_library(json
  SOURCES cursor.cc reader.cc scanner.cc
  DEPENDS base
  PACKAGES absl::function_ref absl::strings)
