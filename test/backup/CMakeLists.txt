holdfast_test(backup_objects_test SOURCES objects_test.cc DEPENDS backup sim_disk)
