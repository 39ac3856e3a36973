# The Debian packages of the programs in this build folder.
if(NOT TARGET holdfast OR NOT TARGET holdfastctl OR NOT TARGET holdfastutl OR NOT TARGET holdfast-bench)
  return()
endif()
set(packages ${CMAKE_BINARY_DIR}/packages)
add_test(NAME package_build COMMAND ${CMAKE_SOURCE_DIR}/tools/package ${CMAKE_BINARY_DIR})
add_test(NAME package_check COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/check ${packages})
add_test(NAME package_lifecycle
         COMMAND ${CMAKE_SOURCE_DIR}/tools/clean-root --bind-ro ${packages}:/packages
                 --bind-ro ${CMAKE_CURRENT_SOURCE_DIR}:/test /test/lifecycle)
set_tests_properties(package_build PROPERTIES FIXTURES_SETUP packages)
set_tests_properties(package_check package_lifecycle PROPERTIES FIXTURES_REQUIRED packages)
set_tests_properties(package_build package_check package_lifecycle PROPERTIES LABELS system TIMEOUT 900)
# The exit status of tools/clean-root if it can't create a root file system.
set_tests_properties(package_lifecycle PROPERTIES SKIP_RETURN_CODE 77)
