# Compiler flags, required packages, and the functions that declare libraries and binaries. See HACKING.md.

# A header that changes during compilation must not poison the cache, so ccache's sloppiness options must not cover
# file timestamps.
if(HOLDFAST_CCACHE)
  find_program(CCACHE ccache REQUIRED)
  set(settings CCACHE_DEPEND=1 CCACHE_SLOPPINESS=pch_defines,time_macros CCACHE_MAXSIZE=10G)
  # Checkouts must not share results. A precompiled header contains absolute paths, which would end up in the binaries.
  list(APPEND settings CCACHE_BASEDIR=)
  set(CMAKE_CXX_COMPILER_LAUNCHER env ${settings} ${CCACHE})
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
  # The compiler searches /usr/local/include first. There is no option to drop one directory, so the others are listed.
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
# src/foundation/base/fmt_library.cc supports the versions in Debian 12 and 13. With other versions, the system's library is linked.
if(fmt_VERSION MATCHES "^(9|10)\\.1\\.")
  set(HOLDFAST_COMPILE_FMT ON)
endif()
find_package(OpenSSL 3 REQUIRED)
# Since version 22, only Protobuf's own description names the libraries that it needs. Debian's version has none.
find_package(Protobuf CONFIG QUIET)
if(NOT Protobuf_FOUND)
  find_package(Protobuf REQUIRED)
endif()
find_package(ZLIB REQUIRED)
pkg_check_modules(CARES REQUIRED IMPORTED_TARGET libcares)
pkg_check_modules(NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)
if(NOT HOLDFAST_CLIENT_ONLY)
  pkg_check_modules(CRYPTO REQUIRED libcrypto)  # for the libraries that its static version needs
  pkg_check_modules(EXPAT REQUIRED IMPORTED_TARGET expat)
  pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4>=1.9.3)
  pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
  pkg_check_modules(NETTLE REQUIRED IMPORTED_TARGET nettle)
  pkg_check_modules(LMDB REQUIRED IMPORTED_TARGET lmdb)
endif()

if(PROJECT_IS_TOP_LEVEL)
  # The presets' builds go into Debian packages, whose prefix is chosen only at installation.
  if(HOLDFAST_SYSTEM_PACKAGES_ONLY)
    set(CMAKE_INSTALL_LIBDIR lib/${CMAKE_LIBRARY_ARCHITECTURE} CACHE STRING "The directory for libraries")
  endif()
  include(GNUInstallDirs)
else()
  add_compile_options(-w)  # the other project's warnings and -Werror are meant for its own code
endif()

add_compile_options(-Wall -Wextra -Wno-unused-parameter -Wno-missing-field-initializers -Werror=return-type)
add_compile_options(-Wno-cpp)  # Debian's Abseil includes <ciso646>, which has a #warning
if(CMAKE_CXX_COMPILER_ID STREQUAL GNU)
  add_compile_options(-Wno-subobject-linkage)  # a false warning for source files that a unity build includes
  # Collecting garbage only above 1 GiB saves about 7 % of the compile time, and costs 15 % more memory.
  add_compile_options(--param=ggc-min-heapsize=1048576)
else()
  add_compile_options(-Werror=thread-safety "SHELL:-Xclang -fno-pch-timestamp")  # ccache needs the latter
  # False warnings with libstdc++: for std::stable_sort, and for classes with a unique_ptr. g++ still checks both.
  add_compile_options(-Wno-deprecated-declarations -Wno-invalid-offsetof)
endif()
# The client library may be linked into shared libraries. All other code has the same flags, to share its precompiled header.
add_compile_options(-fPIC -fno-semantic-interposition)
add_link_options(LINKER:--as-needed)  # the default of Debian's g++, but not of clang
if(HOLDFAST_LINKER)
  add_link_options(-fuse-ld=${HOLDFAST_LINKER})
endif()
# A libstdc++ that was configured for glibc before 2.30, such as conda-forge's, would time condition variables by the wall clock.
# Setting that clock back would then stall all timers.
add_compile_definitions(_GLIBCXX_USE_PTHREAD_COND_CLOCKWAIT=1)
# Hardening (docs/decisions/0095; test/tools/hardening_test.py checks the binaries). Sanitizers have their own checks.
add_compile_options(-fstack-protector-strong -fstack-clash-protection)
add_compile_definitions(_GLIBCXX_ASSERTIONS)
add_link_options($<$<STREQUAL:$<TARGET_PROPERTY:TYPE>,EXECUTABLE>:-pie> LINKER:-z,relro,-z,now,-z,noexecstack)
if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  add_compile_options(-fcf-protection=full)
elseif(CMAKE_SYSTEM_PROCESSOR STREQUAL "aarch64")
  add_compile_options(-mbranch-protection=standard)
endif()
# The binaries don't depend on where they were built.
if(HOLDFAST_STATIC)
  add_compile_options(-ffile-prefix-map=${PROJECT_SOURCE_DIR}=.)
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
  # These checks add code to each member access, and ASan reports most of the same bugs. The asan preset keeps them.
  add_compile_options(-fno-sanitize=null,object-size,vptr)
  add_compile_options(-fprofile-instr-generate -fcoverage-mapping)  # tools/fuzz reports the lines that were reached
  add_link_options(-fsanitize=address,undefined -fprofile-instr-generate)
endif()
if(HOLDFAST_SANITIZE OR HOLDFAST_FUZZ)
  add_compile_definitions(HOLDFAST_SANITIZED=1)
endif()
if(HOLDFAST_MUTANTS)
  add_compile_definitions(HOLDFAST_MUTANTS=1)
endif()
# Each target is one translation unit, because its source files share most headers and template instantiations
# (docs/decisions/0111).
if(NOT DEFINED CMAKE_UNITY_BUILD)
  set(CMAKE_UNITY_BUILD ON)
endif()
set(CMAKE_UNITY_BUILD_BATCH_SIZE 0)
# NDEBUG stays off everywhere: our code uses CHECK, and assert() in libraries is worth the overhead.
set(CMAKE_CXX_FLAGS_RELEASE "")
set(CMAKE_CXX_FLAGS_DEBUG "")

set(CMAKE_PCH_PROLOGUE "")  # the default would silence warnings in our own headers

# holdfast_profile(name OPTIONS ... [HEADERS ...]): compiler options, and a precompiled header that is built with them.
# HEADERS are precompiled in addition to cmake/precompiled.h.
function(holdfast_profile name)
  cmake_parse_arguments(ARG "" "" "OPTIONS;HEADERS" ${ARGN})
  set(profile ${HOLDFAST_TARGET_PREFIX}profile_${name})
  set(pch ${HOLDFAST_TARGET_PREFIX}pch_${name})
  add_library(${profile} INTERFACE)
  target_compile_options(${profile} INTERFACE ${ARG_OPTIONS} -fno-omit-frame-pointer -g${HOLDFAST_DEBUG_LEVEL})
  if(NOT "-O0" IN_LIST ARG_OPTIONS AND NOT HOLDFAST_SANITIZE AND NOT HOLDFAST_FUZZ)
    target_compile_options(${profile} INTERFACE -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=3)
  endif()
  target_include_directories(${profile} INTERFACE ${HOLDFAST_INCLUDE_DIRECTORIES} ${PROJECT_SOURCE_DIR})
  # The precompiled header needs the include directories of these packages. Each library links what it uses.
  target_include_directories(${profile} SYSTEM INTERFACE ${HOLDFAST_PROTO_DIR} ${HOLDFAST_PROTO_DIR}/holdfast)
  foreach(package absl::status fmt::fmt protobuf::libprotobuf)
    target_include_directories(${profile} SYSTEM INTERFACE $<TARGET_PROPERTY:${package},INTERFACE_INCLUDE_DIRECTORIES>)
  endforeach()
  file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/empty.cc CONTENT "")
  add_library(${pch} OBJECT EXCLUDE_FROM_ALL ${PROJECT_BINARY_DIR}/empty.cc)
  set_target_properties(${pch} PROPERTIES UNITY_BUILD OFF)
  target_link_libraries(${pch} PRIVATE ${profile})
  target_precompile_headers(${pch} PRIVATE <cmake/precompiled.h> ${ARG_HEADERS})
  add_dependencies(${pch} ${HOLDFAST_TARGET_PREFIX}proto_sources)
endfunction()

# `cold` is for code outside the request path, such as flag parsing and the command-line tools.
set(HOLDFAST_PROTO_DIR ${PROJECT_BINARY_DIR}/proto/gen)
if(CMAKE_BUILD_TYPE MATCHES "^([Dd]ebug|DEBUG)$")
  # fmt uses `#pragma GCC optimize` at -O0. In a precompiled header, that leaves __OPTIMIZE__ defined for our own code.
  holdfast_profile(default OPTIONS -O0 "$<$<CXX_COMPILER_ID:GNU>:-DFMT_GCC_PRAGMA(x)=>")
elseif(HOLDFAST_FUZZ)
  holdfast_profile(default OPTIONS -O1)
else()
  holdfast_profile(default OPTIONS -O2)
  holdfast_profile(cold OPTIONS -O1)
endif()

# holdfast_use_profile(target [profile]): compiles the target with a profile's options and precompiled header.
# A profile that this build doesn't have means `default`.
function(holdfast_use_profile target)
  set(profile ${ARGN})
  if(NOT "${profile}" MATCHES "^(cold|test)?$")
    message(FATAL_ERROR "${target} has the unknown profile ${profile}")
  elseif(NOT TARGET ${HOLDFAST_TARGET_PREFIX}profile_${profile})
    set(profile default)
  endif()
  target_link_libraries(${target} PRIVATE ${HOLDFAST_TARGET_PREFIX}profile_${profile})
  target_precompile_headers(${target} REUSE_FROM ${HOLDFAST_TARGET_PREFIX}pch_${profile})
endfunction()

# holdfast_library(name [PROFILE profile] SOURCES ... [DEPENDS library...] [PACKAGES ...]): the static library holdfast_NAME.
# PACKAGES are CMake targets or plain library names for the linker.
function(holdfast_library name)
  cmake_parse_arguments(ARG "" "PROFILE" "SOURCES;DEPENDS;PACKAGES" ${ARGN})
  list(FIND HOLDFAST_LIBRARIES ${name} own)
  foreach(dependency IN LISTS ARG_DEPENDS)
    list(FIND HOLDFAST_LIBRARIES ${dependency} other)
    if(own GREATER_EQUAL 0 AND other GREATER own)
      message(FATAL_ERROR "${name} may not depend on ${dependency}: it stands later in the order")
    endif()
  endforeach()
  list(TRANSFORM ARG_DEPENDS PREPEND holdfast_)
  add_library(holdfast_${name} STATIC ${ARG_SOURCES})
  holdfast_use_profile(holdfast_${name} ${ARG_PROFILE})
  if(own EQUAL -1)  # a library in dev/
    target_include_directories(holdfast_${name} PUBLIC ${PROJECT_SOURCE_DIR}/dev)
  endif()
  target_link_libraries(holdfast_${name} PUBLIC Threads::Threads ${ARG_DEPENDS} ${ARG_PACKAGES})
  set_property(GLOBAL APPEND PROPERTY HOLDFAST_DECLARED_LIBRARIES ${name})
endfunction()

# holdfast_app(name [PROFILE profile] SOURCES ... [DEPENDS library...] [PACKAGES ...]): a binary in <build>/bin.
function(holdfast_app name)
  cmake_parse_arguments(ARG "" "PROFILE" "SOURCES;DEPENDS;PACKAGES" ${ARGN})
  list(TRANSFORM ARG_DEPENDS PREPEND holdfast_)
  add_executable(${name} ${ARG_SOURCES})
  holdfast_use_profile(${name} ${ARG_PROFILE})
  target_link_libraries(${name} PRIVATE ${ARG_DEPENDS} ${ARG_PACKAGES})
endfunction()

# Marks a binary that users run. With HOLDFAST_STATIC, it is linked statically, and <build>/NAME.inputs lists the files
# that went into it.
function(holdfast_ship name)
  install(TARGETS ${name})
  if(NOT HOLDFAST_STATIC)
    return()
  endif()
  target_link_libraries(${name} PRIVATE holdfast_static_program OpenSSL::Crypto ${CRYPTO_STATIC_LIBRARIES})
  target_link_options(${name} PRIVATE LINKER:--build-id,--dependency-file=${name}.inputs)
  set_target_properties(${name} PROPERTIES RULE_LAUNCH_LINK ${PROJECT_SOURCE_DIR}/cmake/link-static
                        LINK_DEPENDS "${PROJECT_SOURCE_DIR}/cmake/link-static;${PROJECT_SOURCE_DIR}/cmake/static.ld")
endfunction()
