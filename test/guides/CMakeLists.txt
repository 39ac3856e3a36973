# The guides in docs/. See README.md.
holdfast_python_test(guides guides_test.py SELECT one_after_another NEEDS programs PARTS guides TIMEOUT 3000)
holdfast_python_test(guides_standalone guides_test.py SELECT standalone NEEDS programs PARTS guides TIMEOUT 3000)
