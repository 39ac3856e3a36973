holdfast_app(holdfast-sim SOURCES main.cc small_memory.cc DEPENDS sim cli)
