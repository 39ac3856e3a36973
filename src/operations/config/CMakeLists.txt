set(git_sha_header ${CMAKE_CURRENT_BINARY_DIR}/generated/holdfast_git_sha.h)
add_custom_target(holdfast_git_sha
  COMMAND ${CMAKE_COMMAND} -DSOURCE_DIR=${PROJECT_SOURCE_DIR} -DHEADER=${git_sha_header}
          -P ${PROJECT_SOURCE_DIR}/cmake/git_sha.cmake
  BYPRODUCTS ${git_sha_header}
  COMMENT "git commit")

# The output of --libraries. tools/build configures before each build, so the text follows upgrades.
set(versions_text "The library versions are unknown: this binary wasn't built with `make build` on Debian.\n")
if(HOLDFAST_SYSTEM_PACKAGES_ONLY)
  # cmake/clang.cmake takes the C++ runtime from the g++ in PATH.
  set(gcc ${CMAKE_CXX_COMPILER})
  if(CMAKE_CXX_COMPILER_ID STREQUAL Clang)
    set(gcc g++)
  endif()
  execute_process(COMMAND ${PROJECT_SOURCE_DIR}/cmake/library-versions ${gcc} ${CMAKE_SYSROOT}
                  OUTPUT_VARIABLE versions RESULT_VARIABLE status)
  if(status EQUAL 0 AND HOLDFAST_STATIC)
    set(versions_text "GCC's runtime and Debian source packages, linked statically:\n${versions}")
  elseif(status EQUAL 0)
    set(versions_text "GCC's runtime and Debian source packages at build time; the shared libraries in use may differ:\n${versions}")
  endif()
endif()
file(CONFIGURE OUTPUT generated/holdfast_library_versions.h
     CONTENT "constexpr char kLibraryVersionsText[] = R\"(${versions_text})\";\n")

pkg_check_modules(YAML_CPP REQUIRED IMPORTED_TARGET yaml-cpp)
holdfast_library(config PROFILE cold
  SOURCES build_info.cc command_line.cc config.cc config_file.cc data_location.cc feature_gates.cc flag_table.cc
          foreign_settings.cc go_values.cc help.cc secrets.cc settings_report.cc unknown_settings.cc validate.cc wrap.cc
  DEPENDS base env limits membership
  PACKAGES PkgConfig::YAML_CPP)
add_dependencies(holdfast_config holdfast_git_sha)
add_dependencies(generated_sources holdfast_git_sha)
target_include_directories(holdfast_config PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/generated)
# Binaries that need only these files shouldn't load yaml-cpp.
set_source_files_properties(go_values.cc secrets.cc wrap.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
set_source_files_properties(build_info.cc PROPERTIES COMPILE_DEFINITIONS HOLDFAST_VERSION="${PROJECT_VERSION}")
