holdfast_test(holdfastctl_diagnosis_test
              SOURCES diagnosis_test.cc ${CMAKE_SOURCE_DIR}/apps/holdfastctl/diagnosis.cc
                      ${CMAKE_SOURCE_DIR}/apps/holdfastctl/member_diagnosis.cc
              DEPENDS api client base proto startup)
