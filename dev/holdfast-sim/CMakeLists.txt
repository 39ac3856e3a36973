holdfast_app(holdfast-sim SOURCES main.cc small_memory.cc DEPENDS sim cli)
target_include_directories(holdfast-sim PRIVATE ${CMAKE_SOURCE_DIR})
