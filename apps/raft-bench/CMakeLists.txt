holdfast_app(raft-bench SOURCES main.cc DEPENDS raft PACKAGES benchmark::benchmark)
