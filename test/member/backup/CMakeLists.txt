holdfast_test(backup_test SOURCES objects_test.cc uploader_test.cc DEPENDS backup sim_disk member sim_world)
