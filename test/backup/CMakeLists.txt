holdfast_test(backup_objects_test SOURCES objects_test.cc DEPENDS backup sim_disk)
holdfast_test(backup_uploader_test SOURCES uploader_test.cc DEPENDS backup server sim_world sim_disk)
