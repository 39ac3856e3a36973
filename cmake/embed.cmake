# cmake -DFOLDER=... -DOUTPUT=... -P embed.cmake: writes a directory's text files as C++ initializers {name, content}.
file(GLOB names RELATIVE ${FOLDER} ${FOLDER}/*)
set(code "")
foreach(name IN LISTS names)
  file(READ ${FOLDER}/${name} content)
  string(APPEND code "{\"${name}\", R\"embedded(${content})embedded\"},\n")
endforeach()
file(WRITE ${OUTPUT} "${code}")
