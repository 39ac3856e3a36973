# The commands that work on files, which holdfastutl and holdfastctl share.
add_library(holdfast_offline_commands STATIC backup_commands.cc console.cc du_command.cc snapshot_commands.cc)
holdfast_use_profile(holdfast_offline_commands cold)
target_link_libraries(holdfast_offline_commands
                      PUBLIC holdfast_cli holdfast_config holdfast_net holdfast_offline holdfast_os holdfast_s3)
