holdfast_test(client_test SOURCES async_client_test.cc key_prefix_test.cc lease_keeper_test.cc leasing_test.cc
                                  watcher_test.cc
              DEPENDS client)
