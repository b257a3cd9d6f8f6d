"""Remembers acknowledged writes, and compares them with a collection."""

import contextlib
from typing import NamedTuple


class Record(NamedTuple):
    revision: int
    # Identifies the embedding or the image file.
    fingerprint: bytes


class Ledger:
    """The expected content of a collection that has one writer. `fingerprint` is a function of a stored image."""

    def __init__(self, collection, fingerprint):
        self.collection = collection
        self.fingerprint = fingerprint
        self.records = {}
        # The IDs whose last write failed, and may or may not have been applied.
        self.uncertain = set()

    @contextlib.contextmanager
    def writing(self, changes):
        """Wraps a write. `changes` maps each ID to its new record, or to None for a deletion.

        Also checks the previous records, because overwriting them would hide the loss of an earlier write.
        """
        differences = self.differences(changes, self.collection.get_many(list(changes), embeddings=True))
        self.uncertain.update(changes)
        yield
        self.uncertain.difference_update(changes)

        for image_id, record in changes.items():
            if record is None:
                self.records.pop(image_id, None)
            else:
                self.records[image_id] = record
        assert_none_lost(differences)

    def check_all(self):
        """Fails if any image is missing or outdated, or if a deleted image has returned."""
        assert_none_lost(self.differences(self.records, self.collection.list(embeddings=True)))

    def differences(self, ids, images):
        stored = {image.id: Record(image.attributes["revision"], self.fingerprint(image)) for image in images}
        return [
            f"{image_id}: expected {self.records.get(image_id)}, found {stored.get(image_id)}"
            for image_id in {*ids, *stored} - self.uncertain
            if self.records.get(image_id) != stored.get(image_id)
        ]


def assert_none_lost(differences):
    assert not differences, f"{len(differences)} acknowledged writes were lost, such as {differences[0]}"
