"""A sum of results loses no figure."""

import unittest

from tools.prove.medians import sum_texts


class SumsTest(unittest.TestCase):
    def test_only_counts_are_summed(self) -> None:
        self.assertEqual(sum_texts(["Of 5 runs of 20 s, 0 failed.", "Of 1,000 runs of 20 s, 1 failed."]), "Of 1,005 runs of 20 s, 1 failed.")
        for texts in (["It took 2 s.", "It took 3 s."], ["It had 4.5 nines.", "It had 4.6 nines."], ["1 won.", "1 lost."], []):
            self.assertIsNone(sum_texts(texts), texts)
