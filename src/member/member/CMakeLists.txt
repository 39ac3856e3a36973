holdfast_library(member
  SOURCES backup_restore.cc boot.cc founding.cc member.cc member_jobs.cc member_services.cc
  DEPENDS base env raft auth membership wal watch api apply cluster datadir recovery consensus server startup jobs backup)
