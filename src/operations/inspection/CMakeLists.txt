holdfast_library(inspection PROFILE cold
  SOURCES inspection.cc redaction.cc
  DEPENDS base env wal auth api apply member os rpc config settings preflight doctor proto)
