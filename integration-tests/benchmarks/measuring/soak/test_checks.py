"""Tests that the soak test detects leaks, lost writes and diverged replicas."""

import types
import unittest
from unittest import mock

from .ledger import Ledger, Record
from .replicas import have_converged
from .report import RULES
from .trend import find_trend


def memory_trend(usage, sampled_minutes=120):
    points = [(sample / 6, usage(sample / 6)) for sample in range(sampled_minutes * 6)]
    return find_trend(points, 120, RULES["memory_mb"])


def sawtooth(phase, leak_per_minute):
    return lambda minute: 200 + 10 * ((minute + phase) % 17) + leak_per_minute * minute


class TrendTest(unittest.TestCase):
    def test_growth_during_the_warm_up_is_ignored(self):
        self.assertTrue(memory_trend(lambda minute: 10 * min(minute, 40)).levels_off)

    def test_short_spike_is_ignored(self):
        self.assertTrue(memory_trend(lambda minute: 900 if 110 < minute < 112 else 100).levels_off)

    def test_growth_below_the_absolute_tolerance_is_ignored(self):
        self.assertTrue(memory_trend(lambda minute: minute / 10).levels_off)

    def test_late_leak_is_detected(self):
        self.assertFalse(memory_trend(lambda minute: max(100, minute)).levels_off)

    def test_sawtooth_levels_off_unless_it_leaks(self):
        for phase in range(17):
            self.assertTrue(memory_trend(sawtooth(phase, leak_per_minute=0)).levels_off)
            self.assertFalse(memory_trend(sawtooth(phase, leak_per_minute=2)).levels_off)

    def test_series_that_ends_early_has_no_trend(self):
        self.assertIsNone(memory_trend(lambda _: 100, sampled_minutes=81))


class LedgerTest(unittest.TestCase):
    def setUp(self):
        self.stored = []
        collection = mock.Mock()
        collection.get_many.return_value = self.stored
        collection.list.return_value = self.stored
        self.ledger = Ledger(collection, lambda _: b"")
        with self.ledger.writing({"a": Record(2, b"")}):
            self.store(revision=2)

    def store(self, revision):
        self.stored[:] = [types.SimpleNamespace(id="a", attributes={"revision": revision})]

    def test_lost_image_is_detected(self):
        self.ledger.check_all()
        self.stored.clear()
        self.assertRaises(AssertionError, self.ledger.check_all)

    def test_overwrite_does_not_hide_a_lost_write(self):
        self.store(revision=1)
        with self.assertRaises(AssertionError), self.ledger.writing({"a": Record(3, b"")}):
            self.store(revision=3)

    def test_lost_deletion_is_detected(self):
        with self.ledger.writing({"a": None}):
            pass
        self.assertRaises(AssertionError, self.ledger.check_all)

    def test_failed_write_may_have_been_applied(self):
        with self.assertRaises(TimeoutError), self.ledger.writing({"a": Record(3, b"")}):
            self.store(revision=3)
            raise TimeoutError
        self.ledger.check_all()


class ReplicasTest(unittest.TestCase):
    def test_any_difference_is_detected(self):
        replica = {"reachable": True, "applied_index": 9, "image_count": 4, "digest": "AQI="}
        self.assertTrue(have_converged([replica] * 3, 3))
        for key in replica:
            self.assertFalse(have_converged([replica, replica, {**replica, key: 0}], 3))
