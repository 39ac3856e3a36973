# The tests mostly wait, so the three ways run side by side.
function(honest_tests name class)
  holdfast_python_test(honest_${name} honest_loads_test.py SELECT Holdfast${class} NEEDS programs PARTS e2e honest)
  holdfast_python_test(honest_${name}_on_etcd honest_loads_test.py SELECT Etcd${class} PARTS honest TIMEOUT 900)
endfunction()
honest_tests(at_a_member AtAMember)
honest_tests(through_the_proxy ThroughTheProxy)
honest_tests(at_a_far_follower AtAFarFollower)
holdfast_python_test(honest_with_little_memory honest_loads_test.py SELECT WithLittleMemory NEEDS programs PARTS e2e honest)
