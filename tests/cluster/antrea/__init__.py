"""Run Antrea v2.7.0's end-to-end suite (test/e2e) against antrea-py on three nodes.

python -m tests.cluster.antrea --upstream PROGRAM RESULTS     run the tests that have no result in RESULTS
python -m tests.cluster.antrea RESULTS                        print the summary of RESULTS
"""
