holdfast_library(member
  SOURCES member.cc member_jobs.cc member_services.cc
  DEPENDS base env raft auth membership wal watch api apply cluster datadir consensus server startup jobs)
