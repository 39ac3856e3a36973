holdfast_command_test(house_rules COMMAND ${PYTHON} tools/tidy PARTS core)
foreach(name lint optional_packages run_tests tidy)
  holdfast_python_test(${name}_test ${name}_test.py PARTS core)
endforeach()
