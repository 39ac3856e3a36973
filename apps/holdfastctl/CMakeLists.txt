holdfast_app(holdfastctl PROFILE cold
             SOURCES main.cc auth_commands.cc check_command.cc cluster_report.cc concurrency_commands.cc console_command.cc
                     delete_guard.cc doctor_command.cc endpoint_command.cc http_page.cc kv_commands.cc lease_command.cc maintenance_commands.cc make_mirror_command.cc member_command.cc
                     backup_command.cc output.cc quota_command.cc scrub_command.cc session.cc session_cluster.cc session_members.cc terminal.cc top_command.cc history_command.cc undo_command.cc utility_commands.cc watch_command.cc
             DEPENDS api auth client_grpc recipes cli config doctor history json kubernetes kv_syntax limits membership startup net http grpc os proto rpc offline_commands console)
target_link_libraries(holdfastctl PRIVATE OpenSSL::Crypto OpenSSL::SSL)
holdfast_ship(holdfastctl)
