import math
import unittest

from .ratios import Ratio, Verdict, classify_cpu, format_note, judge, parse_notes, with_ratios


class Verdicts(unittest.TestCase):
    def test_a_cost_regresses_when_it_rises_beyond_the_tolerance(self) -> None:
        verdicts = [judge(Ratio("cost", value, "lower"), 2.0) for value in (1.5, 1.7, 2.5, 2.6)]
        self.assertEqual(verdicts, [Verdict.IMPROVED, Verdict.OK, Verdict.OK, Verdict.REGRESSED])

    def test_a_speed_regresses_when_it_falls_beyond_the_tolerance(self) -> None:
        verdicts = [judge(Ratio("speed", value, "higher"), 2.0) for value in (1.5, 1.6, 2.4, 2.6)]
        self.assertEqual(verdicts, [Verdict.REGRESSED, Verdict.OK, Verdict.OK, Verdict.IMPROVED])

    def test_a_ratio_can_have_its_own_tolerance(self) -> None:
        self.assertEqual(judge(Ratio("p99", 2.9, "lower", tolerance=1.5), 2.0), Verdict.OK)

    def test_without_a_record_the_target_applies_with_no_tolerance(self) -> None:
        self.assertEqual(judge(Ratio("cost", 1.5, "lower", target=1.5), None), Verdict.UNRECORDED)
        self.assertEqual(judge(Ratio("cost", 1.51, "lower", target=1.5), None), Verdict.MISSED_TARGET)
        self.assertEqual(judge(Ratio("cost", 100.0, "lower"), None), Verdict.UNRECORDED)

    def test_a_record_replaces_the_target(self) -> None:
        ratio = Ratio("cost", 1.8, "lower", target=2.0)
        self.assertEqual(judge(ratio, 1.0), Verdict.REGRESSED)
        self.assertEqual(judge(Ratio("cost", 2.4, "lower", target=2.0), 2.4), Verdict.OK)

    def test_nan_is_a_regression(self) -> None:
        self.assertEqual(judge(Ratio("cost", math.nan, "lower"), 1.0), Verdict.REGRESSED)
        self.assertEqual(judge(Ratio("speed", math.nan, "higher"), 1.0), Verdict.REGRESSED)

    def test_only_regressions_and_missed_targets_fail(self) -> None:
        self.assertEqual({each for each in Verdict if each.is_failure}, {Verdict.REGRESSED, Verdict.MISSED_TARGET})


class Records(unittest.TestCase):
    def test_recording_keeps_other_ratios_and_other_classes(self) -> None:
        records = {"avx2": {"a": 1.0, "b": 2.0}, "amx": {"a": 3.0}}
        expected = {"avx2": {"a": 0.0123, "b": 2.0}, "amx": {"a": 3.0}}
        self.assertEqual(with_ratios(records, "avx2", [Ratio("a", 0.012345, "lower")]), expected)

    def test_a_cpu_belongs_to_its_fastest_class(self) -> None:
        self.assertEqual(classify_cpu("x86_64", {"avx2"}), "avx2")
        self.assertEqual(classify_cpu("x86_64", {"avx2", "avx512f", "avx_vnni", "avx512_vnni"}), "avx512-vnni")
        self.assertEqual(classify_cpu("aarch64", {"asimddp"}), "arm64-dotprod")
        self.assertEqual(classify_cpu("x86_64", {"sse2"}), "x86_64")


class Notes(unittest.TestCase):
    def test_ratios_are_found_among_other_notes(self) -> None:
        ratio = Ratio("a: b / c", 0.5, "higher", tolerance=1.5)
        self.assertEqual(parse_notes(f"seed 7\n{format_note(ratio)}\n| a | RATIO |\n"), [ratio])

    def test_the_notes_of_the_nightly_tests_are_understood(self) -> None:
        note = 'RATIO {"better":"lower","name":"a","target":null,"value":0.25}'
        self.assertEqual(parse_notes(note), [Ratio("a", 0.25, "lower")])
