# The Debian packages of the programs in this build folder.
set(packages ${CMAKE_BINARY_DIR}/packages)
holdfast_command_test(package_build COMMAND tools/package ${CMAKE_BINARY_DIR} NEEDS programs holdfast-client PARTS packages BUSY)
holdfast_command_test(package_check COMMAND test/packages/check ${packages} NEEDS package_build PARTS packages BUSY)
holdfast_command_test(package_lifecycle NEEDS package_build PARTS packages BUSY TIMEOUT 900
                      COMMAND tools/clean-root --bind-ro ${packages}:/packages --bind-ro ${CMAKE_CURRENT_SOURCE_DIR}:/test
                              /test/lifecycle)
set_tests_properties(package_build PROPERTIES FIXTURES_SETUP packages)
set_tests_properties(package_check package_lifecycle PROPERTIES FIXTURES_REQUIRED packages)

# `make cross-test` runs it.
holdfast_use_test_files(cross_test.py)
