/* Keeps the code of some libraries together in a static program, so that src/transport/os/code_segments.cc can recognize it. */
SECTIONS {
  .text.libraries : {
    HIDDEN(holdfast_allocator_begin = .);
    *libjemalloc*.a:*(.text .text.*)
    HIDDEN(holdfast_allocator_end = .);
    HIDDEN(holdfast_no_unwinding_begin = .);
    *libcrypto.a:*(.text .text.*)
    *libgcc_eh.a:*(.text .text.*)
    HIDDEN(holdfast_no_unwinding_end = .);
  }
} INSERT AFTER .text;
