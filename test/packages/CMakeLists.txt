# The files of a release, for the binaries in this build directory.
set(dist ${PROJECT_BINARY_DIR}/dist)
set(shipped programs holdfast-client)
holdfast_command_test(package_build COMMAND tools/release --unchecked --output=${dist} ${PROJECT_BINARY_DIR}
                      NEEDS ${shipped} PARTS packages BUSY)
holdfast_command_test(package_check COMMAND test/packages/check ${dist} NEEDS package_build PARTS packages BUSY)
holdfast_command_test(package_lifecycle NEEDS package_build PARTS packages BUSY TIMEOUT 900
                      COMMAND tools/clean-root --toolchains= --bind-ro ${dist}:/packages --bind-ro ${CMAKE_CURRENT_SOURCE_DIR}:/test
                              /test/lifecycle)
holdfast_command_test(package_cluster NEEDS package_build PARTS packages BUSY TIMEOUT 900
                      COMMAND tools/clean-root --toolchains=python3 --bind-ro ${dist}:/packages --bind-ro ${PROJECT_SOURCE_DIR}:/source
                              sh -c "apt-get -qq update && apt-get -qq install man-db /packages/holdfast_*.deb >/dev/null && \
                                     /source/test/packages/installed.py /usr")
holdfast_python_test(package_contents release_test.py SELECT "not Long" NEEDS package_build PARTS packages BUSY
                     ENVIRONMENT HOLDFAST_DIST=${dist})
set_tests_properties(package_build PROPERTIES FIXTURES_SETUP packages)
set_tests_properties(package_check package_lifecycle package_cluster package_contents PROPERTIES FIXTURES_REQUIRED packages)
holdfast_python_test(patch_process patch_process_test.py NEEDS holdfast holdfastctl holdfastutl PARTS core)

holdfast_python_test(install_from_build install_test.py SELECT "not test_clone" NEEDS ${shipped} PARTS packages BUSY)
holdfast_python_test(install_from_clone install_test.py SELECT test_clone PARTS install BUSY TIMEOUT 5400)

# Those of `make release`, for all architectures.
holdfast_python_test(release release_test.py PARTS release BUSY TIMEOUT 3600 ENVIRONMENT HOLDFAST_DIST=${PROJECT_SOURCE_DIR}/dist)
