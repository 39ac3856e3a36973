# The simulated disk. Crash tests of wal, backend and snapshots link it without the rest of the simulator.
holdfast_library(sim_disk
  SOURCES disk_node.cc sim_disk.cc
  DEPENDS base env
  PACKAGES absl::status absl::statusor)

# LMDB on the simulated disk: a copy of its static library, with the functions of simulated_lmdb.cc in place of the system's.
# Its objects go into the binary itself, so that they take precedence over the shared library.
find_library(LMDB_STATIC_LIBRARY liblmdb.a HINTS ${LMDB_LIBRARY_DIRS} REQUIRED)
set(renamed close writev fdatasync fsync munmap mdb_txn_renew)
foreach(name open fcntl fstatfs pread pwrite pwritev lseek ftruncate mmap)
  list(APPEND renamed ${name} ${name}64)
endforeach()
list(TRANSFORM renamed REPLACE "(.+)" "--redefine-sym=\\1=sim_\\1")
set(lmdb_object ${CMAKE_CURRENT_BINARY_DIR}/simulated_lmdb.o)
add_custom_command(OUTPUT ${lmdb_object}
  COMMAND ${CMAKE_CXX_COMPILER} -r -nostdlib -Wl,--whole-archive ${LMDB_STATIC_LIBRARY} -o ${lmdb_object}
  COMMAND ${CMAKE_OBJCOPY} ${renamed} ${lmdb_object}
  DEPENDS ${LMDB_STATIC_LIBRARY} VERBATIM)
add_library(holdfast_sim_lmdb STATIC simulated_lmdb.cc ${lmdb_object})
holdfast_use_profile(holdfast_sim_lmdb)
target_link_libraries(holdfast_sim_lmdb PUBLIC holdfast_sim_disk INTERFACE -Wl,--undefined=mdb_txn_renew)

# Virtual time, processes, network and checkers, without server code.
holdfast_library(sim_world
  SOURCES checkers.cc kv_model.cc linearizability.cc network.cc scheduler.cc sim_process.cc
  DEPENDS base env raft
  PACKAGES absl::flat_hash_map absl::flat_hash_set)

# Simulated machines that run complete members.
holdfast_library(sim
  SOURCES administrator.cc auto_operator.cc cluster_run.cc data_copies.cc engine_simulation.cc excuses.cc history_file.cc knobs.cc
          kv_client.cc lease_simulation.cc library_client.cc lock_workload.cc machine.cc nemesis.cc nemesis_disks.cc peer_traffic.cc
          rights.cc simulated_backup.cc simulation.cc slow_reading.cc space_model.cc restore_run.cc swarm.cc watch_clients.cc
          workload.cc
  DEPENDS sim_lmdb sim_world sim_disk base env raft auth membership wal backend mvcc api apply client startup consensus server backup member proto
  PACKAGES absl::status absl::statusor absl::strings)
