"""Runs the tests of this directory, and fails if none is selected. Start it through `run`."""

import os
import sys
import unittest

if os.getpid() != 1:
    sys.exit("start tests/power-loss/run, which creates the private namespaces")
result = unittest.main(module=None, argv=["run", "discover", *sys.argv[1:]], exit=False).result
sys.exit(0 if result.wasSuccessful() and result.testsRun > 0 else 1)
