// Lets programs link the client library with a C++ runtime as old as GCC 12's. Newer compilers refer to these functions
// on their own, whatever the source code says. The definitions are weak, so they don't conflict with a newer runtime.
//
// The library must not use other new parts of the runtime, such as std::format or atomic waits.
// test/clients/cpp_adoption_test.py links all of it with GCC 12's runtime, and so names any symbol that is missing.
#include <cxxabi.h>

#include <exception>
#include <ios>

namespace holdfast::older_runtime {

// <iostream> refers to this symbol to demand a runtime that constructs std::cout and std::cerr. Older ones need `streams`.
[[gnu::weak]] void initialize_streams() asm("_ZSt21ios_base_library_initv");
void initialize_streams() {}
[[gnu::init_priority(101)]] const std::ios_base::Init streams;  // NOLINT(bugprone-throwing-static-initialization)

// Called when an exception leaves a noexcept function. Catching it lets the terminate handler print it.
[[gnu::weak, noreturn]] void call_terminate(void* exception) noexcept asm("__cxa_call_terminate");
void call_terminate(void* exception) noexcept {
  if (exception != nullptr) abi::__cxa_begin_catch(exception);
  std::terminate();
}

}  // namespace holdfast::older_runtime
