holdfast_library(backend
  SOURCES backend.cc backend_core.cc bbolt_format.cc bbolt_reader.cc bbolt_writer.cc database_file.cc engine.cc
          free_pages.cc lmdb_engine.cc lmdb_env.cc lmdb_file.cc memory_engine.cc page_pin.cc
  DEPENDS base env
  PACKAGES PkgConfig::LMDB absl::status absl::statusor fmt::fmt)
