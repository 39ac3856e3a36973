# Compiler flags, required packages, and the functions that declare libraries and programs. See HACKING.md.

# A header that changes during compilation must not poison the cache, so ccache's sloppiness options must not cover
# file timestamps.
if(HOLDFAST_CCACHE)
  find_program(CCACHE ccache REQUIRED)
  set(CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=1 CCACHE_DEPEND=1
                                  CCACHE_SLOPPINESS=pch_defines,time_macros CCACHE_MAXSIZE=10G ${CCACHE})
endif()

# Another Abseil or Protobuf, in /usr/local or in a conda environment, would be mixed with the system's libraries.
if(HOLDFAST_SYSTEM_PACKAGES_ONLY)
  set(CMAKE_FIND_USE_PACKAGE_ROOT_PATH OFF)
  set(CMAKE_FIND_USE_CMAKE_ENVIRONMENT_PATH OFF)
  set(CMAKE_FIND_USE_SYSTEM_ENVIRONMENT_PATH OFF)
  set(CMAKE_FIND_USE_PACKAGE_REGISTRY OFF)
  set(CMAKE_SYSTEM_PREFIX_PATH /usr)
  set(ENV{PKG_CONFIG_PATH} "")
  set(usr ${CMAKE_SYSROOT}/usr)
  set(ENV{PKG_CONFIG_LIBDIR} ${usr}/lib/${CMAKE_LIBRARY_ARCHITECTURE}/pkgconfig:${usr}/lib/pkgconfig:${usr}/share/pkgconfig)
  set(ENV{PKG_CONFIG_SYSROOT_DIR} "${CMAKE_SYSROOT}")
  # The compiler searches /usr/local/include first. There is no option to drop one folder, so the others are listed.
  set(system_headers ${CMAKE_CXX_IMPLICIT_INCLUDE_DIRECTORIES})
  list(FILTER system_headers EXCLUDE REGEX "^/usr/local/")
  list(TRANSFORM system_headers PREPEND -idirafter)
  add_compile_options(-nostdinc ${system_headers})
endif()

find_package(Threads REQUIRED)
find_package(PkgConfig REQUIRED)
find_package(absl REQUIRED)
find_package(Boost CONFIG REQUIRED)
find_package(fmt REQUIRED)
find_package(OpenSSL 3 REQUIRED)
# Since version 22, only Protobuf's own description names the libraries that it needs. Debian's version has none.
find_package(Protobuf CONFIG QUIET)
if(NOT Protobuf_FOUND)
  find_package(Protobuf REQUIRED)
endif()
find_package(ZLIB REQUIRED)
pkg_check_modules(CARES REQUIRED IMPORTED_TARGET libcares)
pkg_check_modules(CRYPTO REQUIRED libcrypto)  # for the libraries that its static version needs
pkg_check_modules(EXPAT REQUIRED IMPORTED_TARGET expat)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
pkg_check_modules(NETTLE REQUIRED IMPORTED_TARGET nettle)
pkg_check_modules(LMDB REQUIRED IMPORTED_TARGET lmdb)
pkg_check_modules(NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)

# Optimizing the tests themselves takes much longer than it saves.
set(optimization "$<IF:$<BOOL:$<TARGET_PROPERTY:HOLDFAST_IS_TEST>>,-O0,-O2>")
add_library(holdfast_flags INTERFACE)
target_compile_options(holdfast_flags INTERFACE -Wall -Wextra -Wno-unused-parameter
                                                -Wno-missing-field-initializers -Werror=return-type
                                                -fno-omit-frame-pointer
                                                "$<$<CONFIG:Debug>:-O0;-g1>"
                                                "$<$<CONFIG:Release>:${optimization};-g1>")
# False warnings of g++ 12: for "text" + std::string, and for source files that a unity build includes.
target_compile_options(holdfast_flags INTERFACE "$<$<COMPILE_LANG_AND_ID:CXX,GNU>:-Wno-restrict;-Wno-subobject-linkage>")
target_compile_options(holdfast_flags INTERFACE "$<$<COMPILE_LANG_AND_ID:CXX,Clang>:-Werror=thread-safety>")
# Hardening (docs/decisions/0095; test/tools/hardening_test.py checks the programs). Sanitizers have their own checks.
add_compile_options(-fPIE -fstack-protector-strong -fstack-clash-protection)
add_compile_definitions(_GLIBCXX_ASSERTIONS)
add_link_options($<$<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>:-pie> LINKER:-z,relro,-z,now,-z,noexecstack)
if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  add_compile_options(-fcf-protection=full)
elseif(CMAKE_SYSTEM_PROCESSOR STREQUAL "aarch64")
  add_compile_options(-mbranch-protection=standard)
endif()
if(NOT HOLDFAST_SANITIZE AND NOT HOLDFAST_FUZZ)
  set(is_optimized "$<AND:$<NOT:$<CONFIG:Debug>>,$<NOT:$<BOOL:$<TARGET_PROPERTY:HOLDFAST_IS_TEST>>>>")
  add_compile_options("$<${is_optimized}:-U_FORTIFY_SOURCE;-D_FORTIFY_SOURCE=3>")
endif()
# The programs don't depend on where they were built.
if(HOLDFAST_STATIC)
  add_compile_options(-ffile-prefix-map=${CMAKE_SOURCE_DIR}=.)
  set(CMAKE_LINK_DEPENDS_USE_LINKER OFF)  # the linker writes only one list of inputs, and holdfast_ship() needs it
endif()
if(HOLDFAST_SANITIZE STREQUAL "address")
  add_compile_options(-fsanitize=address,undefined -fno-sanitize-recover=undefined)
  add_link_options(-fsanitize=address,undefined)
elseif(HOLDFAST_SANITIZE STREQUAL "thread")
  add_compile_options(-fsanitize=thread)
  add_link_options(-fsanitize=thread)
endif()
if(HOLDFAST_FUZZ)
  add_compile_options(-fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=undefined)
  add_link_options(-fsanitize=address,undefined)
endif()
if(HOLDFAST_FAULT_POINTS)
  add_compile_definitions(HOLDFAST_FAULT_POINTS=1)
endif()
if(HOLDFAST_MUTANTS)
  add_compile_definitions(HOLDFAST_MUTANTS=1)
endif()
# Several source files are compiled as one, since most of a compiler's time goes into headers that they share.
set(CMAKE_UNITY_BUILD ON CACHE BOOL "Compile several source files as one (docs/decisions/0030)")
set(CMAKE_UNITY_BUILD_BATCH_SIZE 16)
# NDEBUG stays off everywhere: our code uses CHECK, and assert() in libraries is worth the overhead.
set(CMAKE_CXX_FLAGS_RELEASE "")
set(CMAKE_CXX_FLAGS_DEBUG "")

# holdfast_library(name SOURCES ... [DEPENDS library...] [PACKAGES ...]): the static library holdfast_NAME.
# PACKAGES are CMake targets or plain library names for the linker.
function(holdfast_library name)
  cmake_parse_arguments(ARG "" "" "SOURCES;DEPENDS;PACKAGES" ${ARGN})
  list(FIND HOLDFAST_LIBRARIES ${name} own)
  foreach(dependency IN LISTS ARG_DEPENDS)
    list(FIND HOLDFAST_LIBRARIES ${dependency} other)
    if(own GREATER_EQUAL 0 AND other GREATER own)
      message(FATAL_ERROR "${name} may not depend on ${dependency}: it stands later in the order")
    endif()
  endforeach()
  list(TRANSFORM ARG_DEPENDS PREPEND holdfast_)
  add_library(holdfast_${name} STATIC ${ARG_SOURCES})
  target_include_directories(holdfast_${name} PUBLIC ${CMAKE_SOURCE_DIR}/src)
  if(own EQUAL -1)  # a library in dev/
    target_include_directories(holdfast_${name} PUBLIC ${CMAKE_SOURCE_DIR}/dev)
  endif()
  target_link_libraries(holdfast_${name} PUBLIC holdfast_flags Threads::Threads ${ARG_DEPENDS} ${ARG_PACKAGES})
  set_property(GLOBAL APPEND PROPERTY HOLDFAST_DECLARED_LIBRARIES ${name})
endfunction()

# holdfast_app(name SOURCES ... [DEPENDS library...] [PACKAGES ...]): a program in <build>/bin.
function(holdfast_app name)
  cmake_parse_arguments(ARG "" "" "SOURCES;DEPENDS;PACKAGES" ${ARGN})
  list(TRANSFORM ARG_DEPENDS PREPEND holdfast_)
  add_executable(${name} ${ARG_SOURCES})
  target_link_libraries(${name} PRIVATE holdfast_flags ${ARG_DEPENDS} ${ARG_PACKAGES})
endfunction()

# Marks a program that users run. With HOLDFAST_STATIC, it is linked statically, and <build>/NAME.inputs lists the files
# that went into it.
function(holdfast_ship name)
  install(TARGETS ${name})
  if(NOT HOLDFAST_STATIC)
    return()
  endif()
  target_link_libraries(${name} PRIVATE holdfast_static_program OpenSSL::Crypto ${CRYPTO_STATIC_LIBRARIES})
  target_link_options(${name} PRIVATE LINKER:--build-id,--dependency-file=${name}.inputs)
  set_target_properties(${name} PROPERTIES RULE_LAUNCH_LINK ${CMAKE_SOURCE_DIR}/cmake/link-static
                        LINK_DEPENDS "${CMAKE_SOURCE_DIR}/cmake/link-static;${CMAKE_SOURCE_DIR}/cmake/static.ld")
endfunction()
