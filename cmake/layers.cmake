# The layers in src/ and their libraries, from the bottom up. A library may depend only on those listed before it.
# tools/tidy reads this file.

# holdfast_layer(name [library...]): the libraries in src/NAME. Without any, src/NAME is itself a library.
# A header is included as "LIBRARY/FILE.h", without its layer.
macro(holdfast_layer name)
  if(${ARGC} EQUAL 1)
    list(APPEND HOLDFAST_LIBRARIES ${name})
    list(APPEND HOLDFAST_LIBRARY_DIRECTORIES ${name})
    list(APPEND HOLDFAST_INCLUDE_DIRECTORIES ${PROJECT_SOURCE_DIR}/src)
  else()
    foreach(library ${ARGN})
      list(APPEND HOLDFAST_LIBRARIES ${library})
      list(APPEND HOLDFAST_LIBRARY_DIRECTORIES ${name}/${library})
    endforeach()
    list(APPEND HOLDFAST_INCLUDE_DIRECTORIES ${PROJECT_SOURCE_DIR}/src/${name})
  endif()
endmacro()

holdfast_layer(foundation base env limits json kubernetes)
holdfast_layer(raft)
holdfast_layer(client client recipes)
holdfast_layer(storage wal backend mvcc)
holdfast_layer(state lease auth membership watch api apply)
holdfast_layer(member cluster datadir recovery consensus server jobs startup backup member)
holdfast_layer(transport tls net http grpc os client_grpc)
holdfast_layer(interfaces monitor rpc gateway tracing proxy peer s3)
holdfast_layer(operations config settings preflight doctor inspection offline history pki cli kv_syntax)
