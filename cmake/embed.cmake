# cmake -DFILES=... -DOUTPUT=... -P embed.cmake: writes text files as C++ initializers {name, content}.
set(code "")
foreach(path IN LISTS FILES)
  get_filename_component(name ${path} NAME)
  file(READ ${path} content)
  string(APPEND code "{\"${name}\", R\"embedded(${content})embedded\"},\n")
endforeach()
file(WRITE ${OUTPUT} "${code}")
