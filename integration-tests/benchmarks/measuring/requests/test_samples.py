import itertools
import unittest

from .inputs.texts import unique_queries
from .samples import Sample, Summary, Timing, alternate, percentile, summarize


class Statistics(unittest.TestCase):
    def test_a_percentile_is_one_of_the_values(self) -> None:
        values = [float(value) for value in range(200, 0, -1)]
        self.assertEqual([percentile(values, percent) for percent in (50, 99, 100)], [100, 198, 200])
        self.assertEqual(percentile([7.0], 99), 7)

    def test_a_disturbed_round_changes_only_the_tail(self) -> None:
        usual = Sample(Timing([0.25, 0.25], seconds=0.5, cpu_seconds=0.125), server_cpu_seconds=1)
        disturbed = Sample(Timing([2, 3], seconds=5, cpu_seconds=1), server_cpu_seconds=9)
        expected = Summary(cpu_ms=500, client_cpu_ms=62.5, per_second=4, median_ms=250, p99_ms=3000)
        self.assertEqual(summarize([usual, disturbed, usual]), expected)

    def test_contenders_take_turns_in_both_directions(self) -> None:
        self.assertEqual("".join(alternate("abc", 3)), "abccbaabc")


class Texts(unittest.TestCase):
    def test_queries_never_repeat_even_in_lowercase(self) -> None:
        texts = [text.lower() for text in itertools.islice(unique_queries(), 5000)]
        self.assertEqual(len(set(texts)), len(texts))

    def test_short_queries_alternate_with_sentences(self) -> None:
        lengths = [len(text.split()) for text in itertools.islice(unique_queries(), 1000)]
        self.assertLess(sum(lengths[::2]) / 500, 4)
        self.assertGreater(sum(lengths[1::2]) / 500, 12)

    def test_every_server_gets_the_same_queries(self) -> None:
        first, second = (list(itertools.islice(unique_queries(), 100)) for _ in range(2))
        self.assertEqual(first, second)
