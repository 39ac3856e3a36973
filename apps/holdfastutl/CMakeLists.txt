holdfast_app(holdfastutl PROFILE cold SOURCES certs_command.cc main.cc recover_command.cc DEPENDS offline_commands pki)
holdfast_ship(holdfastutl)
