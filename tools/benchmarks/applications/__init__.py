"""tools/bench --applications: is any kind of request worse off than with an earlier commit?"""
