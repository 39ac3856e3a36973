holdfast_test(doctor_test
  SOURCES diagnosis_test.cc
  DEPENDS doctor)
