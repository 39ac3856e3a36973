cmake_minimum_required(VERSION 4.4)
project(holdfast VERSION 0.2.1 LANGUAGES CXX)

# As part of another project, Holdfast defines only the client library, and changes none of that project's settings.
if(PROJECT_IS_TOP_LEVEL)
  if(NOT CMAKE_BUILD_TYPE)
    set(CMAKE_BUILD_TYPE Release CACHE STRING "" FORCE)
  endif()
  set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
  set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/bin)
  option(HOLDFAST_CLIENT_ONLY "Build only the client library, which needs none of the server's packages" OFF)
else()
  set(HOLDFAST_CLIENT_ONLY ON)
  set(HOLDFAST_TARGET_PREFIX holdfast_)  # for the targets whose names don't begin with "holdfast"
endif()
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)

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

if(HOLDFAST_CLIENT_ONLY AND (HOLDFAST_BUILD_TESTS OR HOLDFAST_BUILD_MICROBENCHMARKS OR HOLDFAST_FUZZ))
  message(FATAL_ERROR "The tests, microbenchmarks and fuzzers need the server. Build them without HOLDFAST_CLIENT_ONLY.")
endif()

set(CMAKE_MODULE_PATH ${PROJECT_SOURCE_DIR}/cmake ${CMAKE_MODULE_PATH})
include(compiler)
include(layers)
include(holdfast)

# The parts of the client library.
set(HOLDFAST_CLIENT_LIBRARIES base env limits json client recipes client_grpc tls net http grpc os proto)

# The headers that the build generates. clang-tidy needs them.
add_custom_target(${HOLDFAST_TARGET_PREFIX}generated_sources)

add_subdirectory(proto)
foreach(library directory IN ZIP_LISTS HOLDFAST_LIBRARIES HOLDFAST_LIBRARY_DIRECTORIES)
  if(NOT HOLDFAST_CLIENT_ONLY OR library IN_LIST HOLDFAST_CLIENT_LIBRARIES)
    add_subdirectory(src/${directory})
  endif()
endforeach()
if(HOLDFAST_CLIENT_ONLY)
  return()
endif()

foreach(folder apps/console apps/offline apps/holdfast apps/holdfastctl apps/holdfastutl apps/holdfast-migrate apps/holdfast-bench)
  add_subdirectory(${folder})
endforeach()
# Users don't need the simulator and the microbenchmarks, so a plain build makes them only on request.
if(NOT HOLDFAST_BUILD_TESTS AND NOT HOLDFAST_BUILD_MICROBENCHMARKS)
  set(on_request EXCLUDE_FROM_ALL)
endif()
foreach(folder dev/sim dev/holdfast-sim dev/raft-transcript dev/microbench)
  add_subdirectory(${folder} ${on_request})
endforeach()
add_subdirectory(contrib)
if(HOLDFAST_FUZZ)
  add_subdirectory(test/fuzz)
elseif(HOLDFAST_BUILD_TESTS)
  enable_testing()
  add_subdirectory(test)
endif()
