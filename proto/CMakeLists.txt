set(names kv version membership auth rpc raft_internal lease v3lock v3election health otlp monitor)
set(sources)
set(gen ${HOLDFAST_PROTO_DIR})
# Protobuf aborts if two files have the same name. So they are compiled as holdfast/NAME.proto, and a binary with
# the client library can have its own auth.proto.
foreach(name IN LISTS names)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${name}.proto)
  file(READ ${name}.proto text)
  string(REGEX REPLACE "import \"([a-z_]+\\.proto)\"" "import \"holdfast/\\1\"" text "${text}")
  file(CONFIGURE OUTPUT ${gen}/holdfast/${name}.proto CONTENT "${text}" @ONLY)
  add_custom_command(
    OUTPUT ${gen}/holdfast/${name}.pb.cc ${gen}/holdfast/${name}.pb.h
    COMMAND protobuf::protoc -I ${gen} --cpp_out=${gen} ${gen}/holdfast/${name}.proto
    DEPENDS ${gen}/holdfast/${name}.proto
    VERBATIM)
  list(APPEND sources ${gen}/holdfast/${name}.pb.cc)
endforeach()

add_custom_target(${HOLDFAST_TARGET_PREFIX}proto_sources DEPENDS ${sources})
add_dependencies(${HOLDFAST_TARGET_PREFIX}generated_sources ${HOLDFAST_TARGET_PREFIX}proto_sources)

if(HOLDFAST_CLIENT_ONLY)
  list(FILTER sources INCLUDE REGEX "/(auth|kv|rpc|version)\\.pb\\.cc$")
endif()

# Included as "rpc.pb.h", "kv.pb.h", ...
add_library(holdfast_proto STATIC ${sources})
add_dependencies(holdfast_proto ${HOLDFAST_TARGET_PREFIX}proto_sources)
target_include_directories(holdfast_proto SYSTEM PUBLIC ${gen} ${gen}/holdfast)
target_link_libraries(holdfast_proto PUBLIC protobuf::libprotobuf)
# Generated files define the same names.
set_target_properties(holdfast_proto PROPERTIES UNITY_BUILD OFF)
holdfast_use_profile(holdfast_proto)
target_compile_options(holdfast_proto PRIVATE -w)
