set(git_sha_header ${CMAKE_CURRENT_BINARY_DIR}/generated/holdfast_git_sha.h)
add_custom_target(holdfast_git_sha
  COMMAND ${CMAKE_COMMAND} -DSOURCE_DIR=${CMAKE_SOURCE_DIR} -DHEADER=${git_sha_header}
          -P ${CMAKE_SOURCE_DIR}/cmake/git_sha.cmake
  BYPRODUCTS ${git_sha_header}
  COMMENT "git commit")

pkg_check_modules(YAML_CPP REQUIRED IMPORTED_TARGET yaml-cpp)
holdfast_library(config PROFILE cold
  SOURCES build_info.cc command_line.cc config.cc config_file.cc feature_gates.cc flag_table.cc go_values.cc help.cc
          settings_report.cc unknown_settings.cc validate.cc
  DEPENDS base env limits membership
  PACKAGES PkgConfig::YAML_CPP)
add_dependencies(holdfast_config holdfast_git_sha)
add_dependencies(generated_sources holdfast_git_sha)
target_include_directories(holdfast_config PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/generated)
# Binaries that need only this file shouldn't load yaml-cpp.
set_source_files_properties(go_values.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
set_source_files_properties(build_info.cc PROPERTIES COMPILE_DEFINITIONS HOLDFAST_VERSION="${PROJECT_VERSION}")
