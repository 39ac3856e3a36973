holdfast_python_test(chaos chaos_test.py SELECT lose_nothing NEEDS programs PARTS chaos TIMEOUT 1500)
holdfast_python_test(chaos_production chaos_test.py SELECT production NEEDS programs PARTS chaos TIMEOUT 1500)
holdfast_python_test(chaos_control chaos_test.py SELECT "not lose_nothing and not production" NEEDS programs PARTS chaos-control TIMEOUT 600)
