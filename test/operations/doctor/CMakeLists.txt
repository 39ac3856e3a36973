holdfast_test(doctor_test
  SOURCES diagnosis_test.cc member_replacement_test.cc survey_test.cc
  DEPENDS doctor)
