# The functions that declare tests. See HACKING.md.
#
# Each test is a ctest, and has a build target of the same name that builds what it needs. It belongs to one or more
# parts, which are its labels: the target part-NAME builds a part, and tools/run-tests runs it. A test with cases writes
# their results to <build>/reports/NAME.xml.

find_package(GTest CONFIG REQUIRED)
if(NOT TARGET GTest::gmock)
  message(FATAL_ERROR "The tests need GoogleMock as well as GoogleTest (Debian: libgmock-dev). `make test` installs it.")
endif()
pkg_check_modules(GRPCPP IMPORTED_TARGET grpc++)
if(NOT GRPCPP_FOUND)
  message(FATAL_ERROR "The tests need grpc++ (Debian: libgrpc++-dev). `make test` installs it.")
endif()
find_program(LLD ld.lld REQUIRED)
find_program(PYTHON python3 REQUIRED)
add_link_options(-fuse-ld=lld)  # for this folder and those below it

set(reports ${CMAKE_BINARY_DIR}/reports)

# Most of a test's compile time goes into these headers, so they are compiled once: without and with etcd's messages.
file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/empty.cc CONTENT "")
function(holdfast_test_headers name)
  add_library(${name} OBJECT ${CMAKE_BINARY_DIR}/empty.cc)
  set_target_properties(${name} PROPERTIES HOLDFAST_IS_TEST ON UNITY_BUILD OFF)
  target_link_libraries(${name} PRIVATE holdfast_flags fmt::fmt-header-only GTest::gmock)
  target_precompile_headers(${name} PRIVATE
    <algorithm> <chrono> <condition_variable> <deque> <filesystem> <fstream> <functional> <future> <map> <mutex>
    <optional> <set> <span> <thread> <variant> <absl/container/btree_map.h> <absl/container/flat_hash_map.h>
    <absl/container/flat_hash_set.h> <absl/status/statusor.h> <fmt/format.h> <gmock/gmock.h> <gtest/gtest.h> ${ARGN})
endfunction()
holdfast_test_headers(test_headers)
holdfast_test_headers(test_headers_with_messages <rpc.pb.h>)
target_link_libraries(test_headers_with_messages PRIVATE holdfast_proto)

# Sets `result` to whether one of the targets links etcd's messages.
function(holdfast_links_messages result)
  set(found OFF)
  list(FILTER ARGN INCLUDE REGEX "^holdfast_")
  foreach(target IN LISTS ARGN)
    if(target STREQUAL holdfast_proto)
      set(found ON)
    elseif(NOT found)
      get_target_property(linked ${target} INTERFACE_LINK_LIBRARIES)
      holdfast_links_messages(found ${linked})
    endif()
  endforeach()
  set(${result} ${found} PARENT_SCOPE)
endfunction()

# holdfast_command_test(name COMMAND ... PARTS part... [NEEDS target...] [ENVIRONMENT NAME=VALUE...] [TIMEOUT seconds]
#                       [BUSY])
# The command runs in the source folder. Exit status 77 means that it was skipped; its last line is the reason. A BUSY
# test keeps a core busy. The others mostly wait, and three of them share a core.
function(holdfast_command_test name)
  cmake_parse_arguments(ARG "BUSY" "TIMEOUT" "COMMAND;PARTS;NEEDS;ENVIRONMENT" ${ARGN})
  if(NOT ARG_PARTS OR ARG_UNPARSED_ARGUMENTS)
    message(FATAL_ERROR "The test ${name} has no PARTS, or unknown arguments: ${ARG_UNPARSED_ARGUMENTS}")
  endif()
  if(NOT ARG_TIMEOUT)
    set(ARG_TIMEOUT 600)
  endif()
  # An instrumented test may need three minutes of CPU time, and gets a third of a core.
  if(HOLDFAST_SANITIZE OR CMAKE_CXX_FLAGS MATCHES "--coverage")
    math(EXPR ARG_TIMEOUT "3 * ${ARG_TIMEOUT}")
  endif()
  add_test(NAME ${name} COMMAND ${ARG_COMMAND} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
  set_tests_properties(${name} PROPERTIES LABELS "${ARG_PARTS}" TIMEOUT ${ARG_TIMEOUT} SKIP_RETURN_CODE 77
                       ENVIRONMENT "HOLDFAST_TOOLS=${CMAKE_RUNTIME_OUTPUT_DIRECTORY};${ARG_ENVIRONMENT}")
  if(ARG_BUSY)
    set_tests_properties(${name} PROPERTIES PROCESSORS 3)
  endif()
  if(NOT TARGET ${name})
    add_custom_target(${name})
  endif()
  if(ARG_NEEDS)
    add_dependencies(${name} ${ARG_NEEDS})
  endif()
  foreach(part IN LISTS ARG_PARTS)
    if(NOT TARGET part-${part})
      add_custom_target(part-${part})
    endif()
    add_dependencies(part-${part} ${name})
  endforeach()
endfunction()

# Records that a test uses these files of the current folder. See holdfast_check_test_files().
function(holdfast_use_test_files)
  list(TRANSFORM ARGN PREPEND ${CMAKE_CURRENT_SOURCE_DIR}/)
  set_property(GLOBAL APPEND PROPERTY HOLDFAST_TEST_FILES ${ARGN})
endfunction()

# holdfast_test(name SOURCES ... [DEPENDS library...] [PACKAGES ...] [options of holdfast_command_test])
# A GoogleTest program. Its default part is `unit`, which also runs under the sanitizers.
function(holdfast_test name)
  cmake_parse_arguments(ARG "" "TIMEOUT" "SOURCES;DEPENDS;PACKAGES;PARTS;NEEDS;ENVIRONMENT" ${ARGN})
  holdfast_app(${name} SOURCES ${ARG_SOURCES} DEPENDS ${ARG_DEPENDS} PACKAGES ${ARG_PACKAGES} GTest::gmock GTest::gtest_main)
  holdfast_use_test_files(${ARG_SOURCES})
  set_property(TARGET ${name} PROPERTY HOLDFAST_IS_TEST ON)
  target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR})
  list(TRANSFORM ARG_DEPENDS PREPEND holdfast_)
  holdfast_links_messages(with_messages ${ARG_DEPENDS})
  if(with_messages)
    target_precompile_headers(${name} REUSE_FROM test_headers_with_messages)
  else()
    target_precompile_headers(${name} REUSE_FROM test_headers)
  endif()
  if(NOT ARG_PARTS)
    set(ARG_PARTS unit)
  endif()
  holdfast_command_test(${name} COMMAND ${name} --gtest_output=xml:${reports}/${name}.xml PARTS ${ARG_PARTS}
                        NEEDS ${ARG_NEEDS} ENVIRONMENT ${ARG_ENVIRONMENT} TIMEOUT ${ARG_TIMEOUT})
endfunction()

# holdfast_python_test(name file [SELECT expression] options of holdfast_command_test)
# One process of pytest. SELECT chooses cases like pytest's -k.
function(holdfast_python_test name file)
  cmake_parse_arguments(ARG "" "SELECT" "" ${ARGN})
  if(ARG_SELECT)
    set(selection -k ${ARG_SELECT})
  endif()
  holdfast_use_test_files(${file})
  holdfast_command_test(${name} ${ARG_UNPARSED_ARGUMENTS}
                        COMMAND ${PYTHON} -I -m pytest ${CMAKE_CURRENT_SOURCE_DIR}/${file} ${selection}
                                --junitxml=${reports}/${name}.xml)
endfunction()

# Fails if a file named *_test.cc or *_test.py belongs to no test, because it would never run.
function(holdfast_check_test_files)
  file(GLOB unused CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/test/*/*_test.cc ${CMAKE_SOURCE_DIR}/test/*/*_test.py)
  get_property(used GLOBAL PROPERTY HOLDFAST_TEST_FILES)
  list(REMOVE_ITEM unused ${used})
  if(unused)
    message(FATAL_ERROR "No CMakeLists.txt declares a test for ${unused}")
  endif()
endfunction()
