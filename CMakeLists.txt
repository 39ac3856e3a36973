cmake_minimum_required(VERSION 4.4)
project(holdfast VERSION 0.2.1 LANGUAGES CXX)

if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release CACHE STRING "" FORCE)
endif()
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin)

# Only these options decide what is built. A package is either required or not looked for (docs/decisions/0086).
option(HOLDFAST_BUILD_TESTS "Build the tests (needs GoogleTest, grpc++, lld and pytest)" OFF)
option(HOLDFAST_BUILD_MICROBENCHMARKS "Build raft-bench and wal-bench (needs Google Benchmark)" OFF)
option(HOLDFAST_CCACHE "Compile through ccache" OFF)
option(HOLDFAST_SYSTEM_PACKAGES_ONLY "Use the libraries in /usr, and none in /usr/local or on PATH" OFF)
option(HOLDFAST_STATIC "Link the binaries statically (needs the static version of each library)" OFF)
option(HOLDFAST_MUTANTS "Build with planted bugs, for tools/mutants alone" OFF)
option(HOLDFAST_FUZZ "Build libFuzzer targets (needs clang)" OFF)
set(HOLDFAST_DEBUG_LEVEL 1 CACHE STRING "Debug information: 0 for none, 1 for line numbers, 2 for variables")
set(HOLDFAST_LINKER "" CACHE STRING "The argument of -fuse-ld, or empty for the default linker")
set(HOLDFAST_SANITIZE "" CACHE STRING "address (with undefined) or thread")

list(APPEND CMAKE_MODULE_PATH ${PROJECT_SOURCE_DIR}/cmake)
include(compiler)
include(layers)
include(holdfast)

# The parts of the client library.
set(HOLDFAST_CLIENT_LIBRARIES base env limits json client recipes client_grpc tls net http grpc os proto)

# The headers that the build generates. clang-tidy needs them.
add_custom_target(generated_sources)

add_subdirectory(proto)
foreach(directory IN LISTS HOLDFAST_LIBRARY_DIRECTORIES)
  add_subdirectory(src/${directory})
endforeach()
foreach(folder apps/console apps/offline apps/holdfast apps/holdfastctl apps/holdfastutl apps/holdfast-migrate apps/holdfast-bench
               dev/sim dev/holdfast-sim dev/raft-transcript dev/microbench)
  add_subdirectory(${folder})
endforeach()
if(HOLDFAST_FUZZ)
  add_subdirectory(test/fuzz)
elseif(HOLDFAST_BUILD_TESTS)
  enable_testing()
  add_subdirectory(test)
endif()
