find_package(Python3 REQUIRED COMPONENTS Interpreter)
add_test(NAME house_rules COMMAND ${Python3_EXECUTABLE} ${CMAKE_SOURCE_DIR}/tools/tidy)
add_test(NAME tidy_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/tidy_test.py)
add_test(NAME run_tests_test COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/run_tests_test.py)
add_test(NAME formatting WORKING_DIRECTORY ${CMAKE_SOURCE_DIR} COMMAND sh -c
         "find src apps test examples -name node_modules -prune -o -name '*.h' -print -o -name '*.cc' -print |
          xargs clang-format-14 --dry-run --Werror")
set_tests_properties(house_rules tidy_test run_tests_test formatting PROPERTIES LABELS house TIMEOUT 300)
