holdfast_library(backend
  SOURCES backend.cc backend_core.cc backend_maintenance.cc bbolt/bbolt_format.cc bbolt/bbolt_reader.cc bbolt/bbolt_writer.cc
          compression.cc corruption.cc database_file.cc engine.cc lmdb/lmdb_engine.cc lmdb/lmdb_env.cc lmdb/lmdb_file.cc lmdb/lmdb_reader.cc lmdb/lmdb_rebuild.cc lmdb/lmdb_state.cc
          lmdb/lmdb_sweeps.cc lmdb/lmdb_tree.cc lmdb/lmdb_writer.cc lmdb/unchecksummed_file.cc memory_engine.cc page_pin.cc
  DEPENDS base env
  PACKAGES PkgConfig::LMDB PkgConfig::LZ4 absl::cord absl::status absl::statusor)

if(NOT LMDB_VERSION MATCHES "^0\\.9\\.")
  message(FATAL_ERROR "Holdfast needs LMDB 0.9, but found ${LMDB_VERSION}, which has another file format.")
endif()
