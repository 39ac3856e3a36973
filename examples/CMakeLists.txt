# Needs the package libholdfast-client-dev. Without CMake:
#   g++ -std=c++20 put.cc $(pkg-config --cflags --libs holdfast-client)
cmake_minimum_required(VERSION 3.25)
project(examples LANGUAGES CXX)
find_package(holdfast-client REQUIRED)
foreach(name put get list_then_watch lease tls lock election stm queue cache naming optimistic_write coroutine)
  add_executable(${name} ${name}.cc)
  target_link_libraries(${name} holdfast::client)
endforeach()
