"""Steal time, from files in the format of /proc/stat."""

import tempfile
import unittest
from pathlib import Path

from tools.prove import host


class HostTest(unittest.TestCase):
    def test_the_share_is_that_of_the_interval_without_guest_time(self) -> None:
        stat = Path(self.enterContext(tempfile.TemporaryDirectory()), "stat")
        self.assertIsNone(host.ticks(stat).stolen_percent_since(host.ticks(stat)))
        stat.write_text("cpu  100 0 100 100 0 0 0 700 0 0\ncpu0 1 1 1 1 1 1 1 1 1 1\n")
        earlier = host.ticks(stat)
        stat.write_text("cpu  700 10 300 200 20 5 10 755 500 5\ncpu0 2 2 2 2 2 2 2 2 2 2\n")
        self.assertEqual(host.ticks(stat).stolen_percent_since(earlier), 5.5)
