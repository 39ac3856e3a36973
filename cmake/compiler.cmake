# Refuses a compiler that is too old, and lets binaries find the runtime of a GCC that isn't the system's.

set(gcc_required 16)
if(CMAKE_CROSSCOMPILING)
  set(gcc_required 15)  # the newest cross compiler that is packaged
endif()
if(NOT (CMAKE_CXX_COMPILER_ID STREQUAL GNU AND CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL gcc_required) AND
   NOT (CMAKE_CXX_COMPILER_ID STREQUAL Clang AND CMAKE_CXX_COMPILER_VERSION VERSION_GREATER_EQUAL 22))
  message(FATAL_ERROR "Holdfast needs GCC ${gcc_required} or later, but ${CMAKE_CXX_COMPILER} is "
                      "${CMAKE_CXX_COMPILER_ID} ${CMAKE_CXX_COMPILER_VERSION}.")
endif()

find_file(HOLDFAST_CXX_RUNTIME libstdc++.so PATHS ${CMAKE_CXX_IMPLICIT_LINK_DIRECTORIES} NO_DEFAULT_PATH NO_CMAKE_FIND_ROOT_PATH NO_CACHE)
if(HOLDFAST_CXX_RUNTIME)
  file(REAL_PATH ${HOLDFAST_CXX_RUNTIME} runtime)
  cmake_path(GET runtime PARENT_PATH runtime)
  if(NOT runtime MATCHES "^(/usr)?/lib")
    list(APPEND CMAKE_BUILD_RPATH ${runtime})
  endif()
endif()
