holdfast_test(backup_test SOURCES manifestless_import_test.cc objects_test.cc uploader_test.cc DEPENDS backup sim_disk member sim_world)
