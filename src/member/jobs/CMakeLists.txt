holdfast_library(jobs
  SOURCES auth_bootstrap.cc auto_compactor.cc auto_membership.cc corruption_monitor.cc database_repair.cc
          directory_monitor.cc divergence_check.cc duplicate_check.cc emergency_compactor.cc history_check.cc
          leader_preference.cc lease_jobs.cc peer_cache.cc prefix_quotas.cc publisher.cc purger.cc scrubber.cc
          space_monitor.cc stall_monitor.cc time_keeper.cc version_monitor.cc
  DEPENDS base env limits auth membership wal backend mvcc api apply cluster datadir consensus server proto)
