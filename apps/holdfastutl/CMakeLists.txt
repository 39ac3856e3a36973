holdfast_app(holdfastutl PROFILE cold SOURCES ${PROJECT_SOURCE_DIR}/src/operations/pki/certificate_directory.cc certs_command.cc main.cc recover_command.cc DEPENDS offline net)
holdfast_ship(holdfastutl)
