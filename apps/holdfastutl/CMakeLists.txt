holdfast_app(holdfastutl PROFILE cold SOURCES certificate_directory.cc certs_command.cc main.cc recover_command.cc DEPENDS offline net)
holdfast_ship(holdfastutl)
