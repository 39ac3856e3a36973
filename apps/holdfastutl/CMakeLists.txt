holdfast_app(holdfastutl SOURCES console.cc data_dir.cc main.cc recover_command.cc snapshot_commands.cc
             DEPENDS backend cli wal membership mvcc recovery startup os)
target_include_directories(holdfastutl PRIVATE ${CMAKE_SOURCE_DIR})
target_link_libraries(holdfastutl PRIVATE OpenSSL::Crypto)
set_source_files_properties(main.cc PROPERTIES COMPILE_DEFINITIONS HOLDFAST_VERSION="${PROJECT_VERSION}")
