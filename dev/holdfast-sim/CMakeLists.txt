holdfast_app(holdfast-sim SOURCES main.cc small_memory.cc DEPENDS sim cli)
# GCC would inline its operator delete, and warn that free() gets a pointer from operator new.
set_source_files_properties(small_memory.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
