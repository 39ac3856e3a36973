include(tests)

# What the tests that start servers may run.
add_custom_target(programs)
add_dependencies(programs holdfast holdfast-dynamic holdfastctl holdfastutl holdfast-bench holdfast-sim)

# The other releases of etcd that the part etcd-releases tests with. holdfast_etcd_path() also knows "debian".
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS etcd-programs/releases.txt etcd-programs/go.mod)
file(STRINGS etcd-programs/releases.txt etcd_releases REGEX "^[0-9]")
list(APPEND etcd_releases debian)
function(holdfast_etcd_path result release)
  if(release STREQUAL debian)
    set(${result} /usr/bin/etcd PARENT_SCOPE)
  else()
    set(${result} ${PROJECT_SOURCE_DIR}/build/etcd-${release}/etcd PARENT_SCOPE)
  endif()
endfunction()
# The release that Holdfast matches.
file(READ etcd-programs/go.mod modules)
string(REGEX MATCH "etcd/server/v3 v([0-9.]+)" _ "${modules}")
holdfast_etcd_path(reference_etcd ${CMAKE_MATCH_1})

file(GLOB folders CONFIGURE_DEPENDS */CMakeLists.txt */*/CMakeLists.txt)
list(TRANSFORM folders REPLACE "/CMakeLists.txt$" "")
foreach(folder IN LISTS folders)
  add_subdirectory(${folder})
endforeach()
holdfast_check_test_files()

# Each library must link with only the dependencies that it declares.
file(CONFIGURE OUTPUT link_test.cc CONTENT "int main() { return 0; }\n")
add_library(empty_main OBJECT ${CMAKE_CURRENT_BINARY_DIR}/link_test.cc)
get_property(libraries GLOBAL PROPERTY HOLDFAST_DECLARED_LIBRARIES)
foreach(library IN LISTS libraries)
  add_executable(${library}_link_test $<TARGET_OBJECTS:empty_main>)
  target_link_libraries(${library}_link_test PRIVATE $<LINK_LIBRARY:WHOLE_ARCHIVE,holdfast_${library}>)
  holdfast_command_test(${library}_link_test COMMAND ${library}_link_test PARTS core)
endforeach()
