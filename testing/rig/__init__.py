"""What the Python benchmarks and trials share: clusters, writers and kube-apiserver.

`./dev` and `deploy/test/run` put `testing` on PYTHONPATH. To run a script without them, set that variable.
"""
