"""Sums and merged tables lose no figure."""

import unittest

from tools.prove import layout
from tools.prove.medians import sum_texts


class LayoutTest(unittest.TestCase):
    def test_only_counts_are_summed(self) -> None:
        self.assertEqual(sum_texts(["Of 5 runs of 20 s, 0 failed.", "Of 1,000 runs of 20 s, 1 failed."]), "Of 1,005 runs of 20 s, 1 failed.")
        for texts in (["It took 2 s.", "It took 3 s."], ["It had 4.5 nines.", "It had 4.6 nines."], ["1 won.", "1 lost."], []):
            self.assertIsNone(sum_texts(texts), texts)

    def test_joined_tables_keep_rows_with_other_bounds_apart(self) -> None:
        first = [["p", "bounds", "states"], ["a", "x", "1"], ["b", "y", "2"]]
        second = [["q", "bounds", "states"], ["a", "x", "3"], ["b", "z", "4"]]
        rows = [["", "bounds", "p: states", "q: states"], ["a", "x", "1", "3"], ["b", "y", "2", ""], ["b", "z", "", "4"]]
        self.assertEqual(layout.joined([first, second]), rows)
