# The functions that declare tests. See HACKING.md.
#
# Each test is a ctest, and has a build target of the same name that builds what it needs. It belongs to one or more
# parts, which are its labels: the target part-NAME builds a part, and tools/run-tests runs it. A test with cases writes
# their results to <build>/reports/NAME.xml.

find_package(GTest CONFIG REQUIRED)
if(NOT TARGET GTest::gmock)
  message(FATAL_ERROR "The tests need GoogleMock as well as GoogleTest (Debian: libgmock-dev). `make test` installs it.")
endif()
# Not through pkg-config, which needs ten seconds to resolve grpc++'s dependencies on Debian 12.
find_library(GRPCPP_LIBRARY grpc++)
if(NOT GRPCPP_LIBRARY)
  message(FATAL_ERROR "The tests need grpc++ (Debian: libgrpc++-dev). `make test` installs it.")
endif()
find_library(GRPC_LIBRARY grpc REQUIRED)
find_library(GPR_LIBRARY gpr REQUIRED)
add_library(grpcpp INTERFACE)
target_link_libraries(grpcpp INTERFACE ${GRPCPP_LIBRARY} ${GRPC_LIBRARY} ${GPR_LIBRARY} absl::cord absl::synchronization)
set(PYTHON ${PROJECT_SOURCE_DIR}/.venv/bin/python3 CACHE FILEPATH "A Python with the packages in pyproject.toml")
if(NOT HOLDFAST_LINKER)
  find_program(LLD ld.lld-22 REQUIRED)
  file(REAL_PATH ${LLD} lld)
  cmake_path(GET lld PARENT_PATH lld)
  add_link_options(-B${lld} -fuse-ld=lld)  # for this directory and those below it
endif()

set(reports ${PROJECT_BINARY_DIR}/reports)

# Optimizing the tests themselves takes much longer than it saves.
holdfast_profile(test OPTIONS -O0 HEADERS <filesystem> <fstream> <gmock/gmock.h> <gtest/gtest.h>)
target_link_libraries(profile_test INTERFACE GTest::gmock)

# holdfast_command_test(name COMMAND ... PARTS part... [NEEDS target...] [ENVIRONMENT NAME=VALUE...] [TIMEOUT seconds]
#                       [BUSY])
# The command runs in the source directory. Exit status 77 means it was skipped; its last line is the reason. A BUSY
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
  add_test(NAME ${name} COMMAND ${ARG_COMMAND} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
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

# Records that a test uses these files of the current directory. See holdfast_check_test_files().
function(holdfast_use_test_files)
  foreach(path IN LISTS ARGN)
    cmake_path(ABSOLUTE_PATH path NORMALIZE)
    set_property(GLOBAL APPEND PROPERTY HOLDFAST_TEST_FILES ${path})
  endforeach()
endfunction()

# holdfast_test(name SOURCES ... [DEPENDS library...] [PACKAGES ...] [options of holdfast_command_test])
# A GoogleTest binary. Its default part is `unit`, which also runs under the sanitizers.
function(holdfast_test name)
  cmake_parse_arguments(ARG "" "TIMEOUT" "SOURCES;DEPENDS;PACKAGES;PARTS;NEEDS;ENVIRONMENT" ${ARGN})
  holdfast_app(${name} PROFILE test SOURCES ${ARG_SOURCES} DEPENDS ${ARG_DEPENDS} PACKAGES ${ARG_PACKAGES} GTest::gtest_main)
  holdfast_use_test_files(${ARG_SOURCES})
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
  file(GLOB unused CONFIGURE_DEPENDS */*_test.cc */*_test.py */*/*_test.cc */*/*_test.py)
  get_property(used GLOBAL PROPERTY HOLDFAST_TEST_FILES)
  list(REMOVE_ITEM unused ${used})
  if(unused)
    message(FATAL_ERROR "No CMakeLists.txt declares a test for ${unused}")
  endif()
endfunction()
