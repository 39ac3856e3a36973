holdfast_app(wal-bench SOURCES main.cc DEPENDS wal os PACKAGES benchmark::benchmark)
