holdfast_library(client_grpc
  SOURCES connect.cc local_transport.cc network_transport.cc
  DEPENDS base env client tls net http grpc os proto)

# The client library for other programs, holdfast::client: one archive with all code that system packages don't provide.
list(TRANSFORM HOLDFAST_CLIENT_LIBRARIES REPLACE ".+" "$<TARGET_OBJECTS:holdfast_\\0>" OUTPUT_VARIABLE objects)
add_library(holdfast-client STATIC older_runtime.cc ${objects})
add_library(holdfast::client ALIAS holdfast-client)
set_target_properties(holdfast-client PROPERTIES UNITY_BUILD OFF)
target_compile_options(holdfast-client PRIVATE -O2)
target_compile_features(holdfast-client INTERFACE cxx_std_20)
target_include_directories(holdfast-client SYSTEM INTERFACE ${CMAKE_CURRENT_BINARY_DIR}/include ${HOLDFAST_PROTO_DIR})

# What it needs from the system, as CMake targets and as modules of pkg-config.
target_link_libraries(holdfast-client
  INTERFACE absl::cord absl::flat_hash_map absl::status absl::statusor absl::strings absl::time PkgConfig::CARES
            PkgConfig::NGHTTP2 OpenSSL::SSL OpenSSL::Crypto protobuf::libprotobuf ZLIB::ZLIB resolv Threads::Threads)
set(modules "absl_cord absl_flat_hash_map absl_status absl_statusor absl_strings absl_time libcares libnghttp2 openssl protobuf zlib")
if(NOT HOLDFAST_COMPILE_FMT)
  target_link_libraries(holdfast-client INTERFACE $<LINK_ONLY:fmt::fmt>)
  string(APPEND modules " fmt")
endif()

# Users include the headers as <holdfast/NAME.h>, and must not find any of them under a shorter name.
configure_file(quiet_abseil.h include/holdfast/quiet_abseil.h COPYONLY)
set(headers quiet_abseil.h)
foreach(path client/client client/coroutine client/duration client/key_prefix client/methods client/naming client/options
             client/requests client/stream client/txn recipes/cache recipes/deadline recipes/election recipes/kubernetes
             recipes/lock recipes/mirror recipes/recipes recipes/stm)
  cmake_path(GET path FILENAME name)
  set(header ${PROJECT_SOURCE_DIR}/src/client/${path}.h)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${header})
  file(READ ${header} text)
  string(REGEX REPLACE "#include \"(client/|recipes/)?([a-z_.]+\\.h)\"" "#include \"holdfast/\\2\"" text "${text}")
  string(REPLACE "#pragma once\n" "#pragma once\n\n#include \"holdfast/quiet_abseil.h\"\n" text "${text}")
  file(CONFIGURE OUTPUT include/holdfast/${name}.h CONTENT "${text}" @ONLY)
  list(APPEND headers ${CMAKE_CURRENT_BINARY_DIR}/include/holdfast/${name}.h)
endforeach()
foreach(name auth kv rpc version)
  list(APPEND headers ${HOLDFAST_PROTO_DIR}/holdfast/${name}.pb.h)
endforeach()

if(PROJECT_IS_TOP_LEVEL)
  include(install.cmake)
endif()
