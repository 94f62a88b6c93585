"""What the Python benchmarks and trials share. A directory of scripts imports this package through a symbolic link named `rig`."""
