holdfast_library(rpc
  SOURCES audit_file.cc audit_log.cc auth_service.cc call_gate.cc grpc_health.cc grpc_metrics.cc grpc_services.cc
          json_mapping.cc key_audit.cc kv_service.cc leader_monitor.cc lease_service.cc lock_service.cc maintenance_service.cc
          monitor_service.cc replies.cc watch_service.cc
  DEPENDS base env limits json auth membership mvcc watch api apply client cluster consensus server jobs net http grpc
          client_grpc kubernetes monitor proto)
