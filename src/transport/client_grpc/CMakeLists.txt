holdfast_library(client_grpc
  SOURCES connect.cc local_transport.cc network_transport.cc
  DEPENDS base env client tls net http grpc os proto)

# The client SDK: one archive with all code that system packages don't provide, the headers, and
# files for pkg-config and CMake. Installed as the component "client".
set(objects)
foreach(library IN LISTS HOLDFAST_CLIENT_LIBRARIES)
  list(APPEND objects $<TARGET_OBJECTS:holdfast_${library}>)
endforeach()
add_library(holdfast-client STATIC ${objects})
set_target_properties(holdfast-client PROPERTIES LINKER_LANGUAGE CXX)

set(library_folder lib/${CMAKE_LIBRARY_ARCHITECTURE})
install(TARGETS holdfast-client ARCHIVE DESTINATION ${library_folder} COMPONENT client)
if(NOT HOLDFAST_COMPILE_FMT)
  set(shared_fmt fmt)
endif()
configure_file(holdfast-client.pc.in holdfast-client.pc @ONLY)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/holdfast-client.pc DESTINATION ${library_folder}/pkgconfig COMPONENT client)
install(FILES holdfast-client-config.cmake DESTINATION ${library_folder}/cmake/holdfast-client COMPONENT client)

# All headers are in one directory, so they include each other without the name of their library.
set(headers ${CMAKE_CURRENT_BINARY_DIR}/include)
foreach(path client/client client/coroutine client/duration client/requests
             client/key_prefix client/methods client/naming client/options client/stream
             client/txn recipes/cache recipes/deadline recipes/election recipes/kubernetes recipes/lock recipes/mirror
             recipes/recipes recipes/stm)
  get_filename_component(name ${path} NAME)
  set(header ${PROJECT_SOURCE_DIR}/src/client/${path}.h)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${header})
  file(READ ${header} text)
  string(REGEX REPLACE "#include \"(client|recipes)/" "#include \"" text "${text}")
  file(CONFIGURE OUTPUT ${headers}/${name}.h CONTENT "${text}" @ONLY)
  install(FILES ${headers}/${name}.h DESTINATION include/holdfast COMPONENT client)
endforeach()
foreach(name auth kv rpc version)
  install(FILES ${PROJECT_BINARY_DIR}/proto/gen/holdfast/${name}.pb.h DESTINATION include/holdfast COMPONENT client)
endforeach()
