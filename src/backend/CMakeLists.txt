holdfast_library(backend
  SOURCES backend.cc backend_core.cc bbolt_format.cc bbolt_reader.cc bbolt_writer.cc engine.cc free_pages.cc
          lmdb_engine.cc lmdb_env.cc memory_engine.cc
  DEPENDS base env
  PACKAGES PkgConfig::LMDB absl::status absl::statusor fmt::fmt)
