// PagePin keeps LMDB from reusing pages while another process reads the file with open_lmdb_file(). That process may
// see the file on a read-only mount, where it can't register in LMDB's reader table. The two processes therefore
// coordinate through byte-range locks far beyond the end of the file (docs/decisions/0090):
//
//  - A reader takes a shared lock at kPinRequestOffset, and then reads the newest state, that of transaction T.
//  - Before each commit, the writer looks for such a lock, and keeps a read transaction open while there is one. It may
//    have begun commit T + 1 before. That commit doesn't touch T's pages, and a transaction at T + 1 keeps LMDB from
//    reusing them.
//  - The writer has a lock at kPinPromiseOffset + P, to promise this protection for all states since P. It drops the
//    lock if it gives up on a reader. The reader checks P <= T after its last read.
//
// Private to backend/. Only the writer thread may use it.
#pragma once

#include <lmdb.h>

#include <cstdint>

namespace holdfast::backend {

inline constexpr uint64_t kPinRequestOffset = uint64_t{1} << 61;
inline constexpr uint64_t kPinPromiseOffset = kPinRequestOffset + 1;

class LmdbEnv;

class PagePin {
 public:
  // `env` must be open, and outlive the pin.
  explicit PagePin(const LmdbEnv& env);
  ~PagePin() { release(); }
  PagePin(const PagePin&) = delete;
  PagePin& operator=(const PagePin&) = delete;

  // Call it before free pages are reused or returned to the file system (hole punching). Returns true if pages are
  // being kept for readers in other processes; no holes may be punched then. Calls give_up() and returns false if the
  // disk is nearly full, or if the file has both doubled and grown by 256 MiB while pages were kept.
  bool update();
  // Stops protecting readers, until update() finds that no reader is left. Their final check (DatabaseFile::confirm())
  // then fails if the file has changed.
  void give_up();

 private:
  void release();
  void promise_from_now();
  bool is_disk_nearly_full() const;

  const LmdbEnv& env_;
  mdb_filehandle_t file_ = -1;
  MDB_txn* txn_ = nullptr;
  uint64_t bytes_max_ = 0;
  bool gave_up_ = false;
};

}  // namespace holdfast::backend
