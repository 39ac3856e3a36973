holdfast_app(client-bench SOURCES main.cc DEPENDS client_grpc)
