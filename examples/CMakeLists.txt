# Builds the examples with the installed library, or, given -DHOLDFAST_SOURCE=DIRECTORY, with one that is built from source.
# Without CMake:
#   g++ -std=c++20 put.cc $(pkg-config --cflags --libs holdfast-client)
cmake_minimum_required(VERSION 3.25)
project(examples LANGUAGES CXX)

if(HOLDFAST_SOURCE)
  include(FetchContent)
  FetchContent_Declare(holdfast SOURCE_DIR ${HOLDFAST_SOURCE})  # or GIT_REPOSITORY and GIT_TAG
  FetchContent_MakeAvailable(holdfast)
else()
  find_package(holdfast-client 0.2 REQUIRED)
endif()

foreach(name put get pages list_then_watch lease tls lock election stm queue cache naming optimistic_write coroutine)
  add_executable(${name} ${name}.cc)
  target_link_libraries(${name} holdfast::client)
endforeach()
