# Toolchain for development builds: Debian's clang, with the C++ standard library of the g++ in PATH.
set(CMAKE_CXX_COMPILER clang++-22)
# By default clang selects a GCC installation in /usr.
execute_process(COMMAND g++ -print-libgcc-file-name OUTPUT_VARIABLE libgcc COMMAND_ERROR_IS_FATAL ANY)
get_filename_component(gcc_directory ${libgcc} DIRECTORY)
set(CMAKE_CXX_FLAGS_INIT --gcc-install-dir=${gcc_directory})
