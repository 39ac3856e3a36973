# The commands that work on files, which holdfastutl and holdfastctl share.
add_library(holdfast_offline STATIC backup_commands.cc console.cc ${PROJECT_SOURCE_DIR}/src/member/recovery/data_dir.cc du_command.cc ${PROJECT_SOURCE_DIR}/src/member/recovery/snapshot_file.cc)
holdfast_use_profile(holdfast_offline cold)
target_link_libraries(holdfast_offline
                      PUBLIC holdfast_backend holdfast_cli holdfast_wal holdfast_membership holdfast_mvcc
                             holdfast_recovery holdfast_startup holdfast_net holdfast_os holdfast_backup holdfast_s3 holdfast_config
                             holdfast_rpc
                      PRIVATE OpenSSL::Crypto)
