holdfast_app(holdfastutl PROFILE cold SOURCES certs_command.cc main.cc ${PROJECT_SOURCE_DIR}/src/member/recovery/quorum_recovery.cc DEPENDS offline net pki)
holdfast_ship(holdfastutl)
