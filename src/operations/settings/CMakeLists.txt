holdfast_library(settings PROFILE cold
  SOURCES client_ports.cc loaded_tls.cc local_access.cc member_backup.cc member_settings.cc resource_limits.cc
  DEPENDS base env limits client backend auth membership api cluster startup backup member tls net http grpc os peer s3 config proto)
