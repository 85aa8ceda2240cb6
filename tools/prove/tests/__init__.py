"""Quick tests of the runner and of the register: `python3 -m unittest discover -s tools/prove -t .`."""
