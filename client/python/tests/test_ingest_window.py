"""Tests when and how an ingest forms batches, with a simulated clock."""

import pytest

from omma._images import new_image
from omma._ingest_batch import Entry, split_into_batches
from omma._window import Window


def file(id: object, size: int = 1) -> Entry:
    return Entry(new_image(str(id), b"x" * size), index=0)


def vector(id: object, dimension: int = 1, note: str = "") -> Entry:
    return Entry(new_image(str(id), [1.0] * dimension, {"note": note}), index=0)


def batch_sizes(entries: list[Entry]) -> list[int]:
    return [len(batch.entries) for batch in split_into_batches(entries)]


def test_batches_are_bounded_and_files_are_sent_alone() -> None:
    assert batch_sizes([vector(0)] * 300) == [256, 44]
    assert batch_sizes([vector(0, dimension=8192)] * 64) == [63, 1]
    assert batch_sizes([vector(0, note="x" * 60_000)] * 5) == [4, 1]
    assert batch_sizes([vector(0), vector(1, note="x" * 300_000), vector(2)]) == [1, 1, 1]
    assert batch_sizes([file(0), file(1), vector(2), vector(3)]) == [1, 1, 2]


def test_window_is_bounded_but_accepts_one_large_image() -> None:
    window = Window(2, 10_000)
    window.push(file("large", 20_000))
    assert not window.has_room()

    window.remove(*window.take_for_lookup())
    assert window.is_empty() and window.has_room()
    window.push(file("a"))
    assert window.has_room()

    window.push(file("b"))
    assert not window.has_room()


def test_repeated_id_waits_without_blocking_others() -> None:
    window = Window()
    first, second, other = file("a", 1), file("a", 2), file("b")
    for entry in (first, second, other):
        window.push(entry)
    assert window.take_for_lookup() == [first, other]

    window.look_up_again(first)
    assert window.take_for_lookup() == [first]
    window.remove(first)
    assert window.take_for_lookup() == [second]


def test_images_only_linger_while_others_are_in_flight() -> None:
    now = 0.0
    window = Window(clock=lambda: now)
    window.push(vector(0))
    assert window.lookup_delay() == 0

    [first] = window.take_for_lookup()
    window.push(vector(1))
    window.push(vector(2))
    assert window.lookup_delay() == pytest.approx(0.1)

    window.remove(first)
    now = 0.01
    assert window.lookup_delay() == 0


def test_busy_server_receives_full_batches() -> None:
    window = Window(clock=lambda: 0)
    for number in range(511):
        window.push(vector(number))
    assert len(window.take_for_lookup()) == 256
    assert window.lookup_delay() is None

    window.push(vector("last"))
    assert window.lookup_delay() == 0
