holdfast_app(holdfastutl PROFILE cold SOURCES certs_command.cc main.cc recover_command.cc DEPENDS offline net pki)
holdfast_ship(holdfastutl)
