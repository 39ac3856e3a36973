holdfast_test(holdfastctl_diagnosis_test
              SOURCES diagnosis_test.cc ${CMAKE_SOURCE_DIR}/apps/holdfastctl/diagnosis.cc
              DEPENDS api client base proto)
