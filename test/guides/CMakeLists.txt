# The guides in docs/. See README.md.
holdfast_python_test(guides guides_test.py SELECT one_after_another NEEDS programs PARTS guides TIMEOUT 3000)
holdfast_python_test(guides_standalone guides_test.py SELECT standalone NEEDS programs PARTS guides TIMEOUT 3000)
holdfast_python_test(soak soak_test.py NEEDS programs PARTS soak TIMEOUT 90000)
holdfast_python_test(guides_services guides_test.py SELECT with_kubernetes_or_s3 NEEDS programs PARTS backup TIMEOUT 1500)
holdfast_python_test(migrate migrate_test.py NEEDS programs PARTS guides TIMEOUT 3000)
list(REMOVE_ITEM etcd_releases debian)  # may be 3.4
foreach(release IN LISTS etcd_releases)
  holdfast_etcd_path(etcd ${release})
  holdfast_python_test(migrate_${release} migrate_test.py SELECT "tls_auth or has_risen or dies" NEEDS programs PARTS guides
                       ENVIRONMENT HOLDFAST_ETCD=${etcd} TIMEOUT 900)
endforeach()
