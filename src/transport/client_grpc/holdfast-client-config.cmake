# find_package(holdfast-client) defines the target holdfast::client, using the flags from pkg-config.
find_package(PkgConfig REQUIRED)
list(PREPEND CMAKE_PREFIX_PATH ${CMAKE_CURRENT_LIST_DIR}/../../../..)
pkg_check_modules(HOLDFAST_CLIENT REQUIRED IMPORTED_TARGET holdfast-client)
if(NOT TARGET holdfast::client)
  add_library(holdfast::client INTERFACE IMPORTED)
  target_link_libraries(holdfast::client INTERFACE PkgConfig::HOLDFAST_CLIENT)
  target_compile_features(holdfast::client INTERFACE cxx_std_20)
endif()
