set(names kv version membership auth rpc raft_internal lease v3lock v3election health otlp monitor)
set(sources)
foreach(name IN LISTS names)
  add_custom_command(
    OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/gen/${name}.pb.cc ${CMAKE_CURRENT_BINARY_DIR}/gen/${name}.pb.h
    COMMAND ${CMAKE_COMMAND} -E make_directory ${CMAKE_CURRENT_BINARY_DIR}/gen
    COMMAND protobuf::protoc -I ${CMAKE_CURRENT_SOURCE_DIR} --cpp_out=${CMAKE_CURRENT_BINARY_DIR}/gen
            ${CMAKE_CURRENT_SOURCE_DIR}/${name}.proto
    DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${name}.proto
    VERBATIM)
  list(APPEND sources ${CMAKE_CURRENT_BINARY_DIR}/gen/${name}.pb.cc)
endforeach()

add_custom_target(proto_sources DEPENDS ${sources})
add_dependencies(generated_sources proto_sources)

# Included as "rpc.pb.h", "kv.pb.h", ...
add_library(holdfast_proto STATIC ${sources})
add_dependencies(holdfast_proto proto_sources)
target_include_directories(holdfast_proto SYSTEM PUBLIC ${CMAKE_CURRENT_BINARY_DIR}/gen)
target_link_libraries(holdfast_proto PUBLIC protobuf::libprotobuf)
# Generated files define the same names.
set_target_properties(holdfast_proto PROPERTIES UNITY_BUILD OFF)
target_compile_options(holdfast_proto PRIVATE "$<$<CONFIG:Release>:-O2>" -w)
