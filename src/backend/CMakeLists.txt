holdfast_library(backend
  SOURCES backend.cc backend_core.cc backend_maintenance.cc bbolt_format.cc bbolt_reader.cc bbolt_writer.cc
          compression.cc corruption.cc database_file.cc engine.cc lmdb_engine.cc lmdb_env.cc lmdb_file.cc lmdb_reader.cc lmdb_rebuild.cc lmdb_state.cc
          lmdb_sweeps.cc lmdb_tree.cc lmdb_writer.cc memory_engine.cc page_pin.cc
  DEPENDS base env
  PACKAGES PkgConfig::LMDB PkgConfig::LZ4 absl::cord absl::status absl::statusor)
