# holdfastctl has the snapshot commands too, as etcdctl 3.5 did.
add_library(holdfast_utl STATIC backup_commands.cc console.cc data_dir.cc du_command.cc file_owners.cc snapshot_commands.cc)
holdfast_use_profile(holdfast_utl cold)
target_link_libraries(holdfast_utl
                      PUBLIC holdfast_backend holdfast_cli holdfast_wal holdfast_membership holdfast_mvcc
                             holdfast_recovery holdfast_startup holdfast_net holdfast_os holdfast_backup holdfast_s3 holdfast_config
                             holdfast_rpc
                      PRIVATE OpenSSL::Crypto absl::time)

holdfast_app(holdfastutl PROFILE cold SOURCES certificate_folder.cc certs_command.cc main.cc recover_command.cc DEPENDS utl net)
holdfast_ship(holdfastutl)
