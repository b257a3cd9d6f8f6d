# Generated from omma/aio/_exploring.py by `generate`. Do not edit.
"""Describes a whole collection in tables."""

from __future__ import annotations

import warnings
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from omma._exploring import Words, check_is_meant, new_field, row
from omma._filters import Filter
from omma._proto import api_pb2 as pb
from omma._tables import to_frame
from omma._sync._fields import CollectionFields
from omma.errors import AccessError

if TYPE_CHECKING:
    import pandas

_SPOILED = ("darkness", "overexposure", "sharpness", "emptiness")


class CollectionExploring(CollectionFields):
    """The methods of a `Collection` that tell what is in it, and what is odd. They require pandas.

    Each adds a field unless the collection has it, waits for its job, and returns a row for each image. The field stays:
    the next call only reads it, and filters, counts and orders know its values.

    - `name`: that of the field. If one of this name has other settings, it is left as it is: AlreadyExistsError is raised.
    - `input`: the field whose embeddings are used. Default: the one that was used before, or else the default field.
    - `filter`: the images of the table. The field is always computed from all.
    - `refresh`: drop the field, and compute it again from the images as they are now.
    - `progress`: whether to show progress. Default: at a terminal and in notebooks.
    """

    def tags(
        self,
        words: Words,
        *,
        min_score: float | None = None,
        name: str = "tags",
        input: str = "",
        filter: Filter | None = None,
        progress: bool | None = None,
    ) -> pandas.DataFrame:
        """Returns the columns `id` and `tag`: the word that fits best, if one fits. New images get theirs, too.

        - `words`: up to 256. For a model that you run yourself, a dict from words to their embeddings.
        - `min_score`: the lowest score of a word that fits. With -1 each image gets one. The default depends on the model;
          for a dict it is -1.
        """
        self._ensure(new_field(name, "tags", input=input, words=words, min_score=min_score), False, progress)
        return self._table({"tag": name}, filter)

    def map(
        self,
        words: Iterable[str] = (),
        *,
        name: str = "map",
        input: str = "",
        filter: Filter | None = None,
        refresh: bool = False,
        progress: bool | None = None,
    ) -> pandas.DataFrame:
        """Returns the columns `id`, `x`, `y` and `cluster`: a place from 0 to 1 where alike images lie together, and the
        name of that region. New images are put beside old ones, so `refresh` the map when other things have been added.

        - `words`: those from which the names of the clusters are chosen. Default: everyday words. A map keeps its
          names until you `refresh` it.
        """
        self._ensure(new_field(name, "map", input=input, words=words), refresh, progress)
        return self._table({column: f"{name}.{column}" for column in ("x", "y", "cluster")}, filter)

    def outliers(
        self,
        *,
        name: str = "outlier",
        input: str = "",
        filter: Filter | None = None,
        refresh: bool = False,
        progress: bool | None = None,
    ) -> pandas.DataFrame:
        """Returns the columns `id` and `score`, the oddest image first. The score is the mean distance to the nearest
        images, from 0 to 2. It stays as it was computed, until you `refresh` it.
        """
        self._ensure(new_field(name, "outlier", input=input), refresh, progress)
        return _highest_first(self._table({"score": name}, filter))

    def mislabeled(
        self,
        labels: str,
        *,
        name: str = "mislabeled",
        input: str = "",
        filter: Filter | None = None,
        refresh: bool = False,
        progress: bool | None = None,
    ) -> pandas.DataFrame:
        """Returns the columns `id`, `label`, `likelier_label` and `score`, the most doubtful label first.

        The nearest labeled images vote for the likelier label. The score is from 0 to 1, and above 0.5 if another label
        beats the image's own. Both stay as they were computed: `refresh` them when you have corrected labels.

        - `labels`: the attribute with the labels: texts, integers or booleans.
        """
        self._ensure(new_field(name, "mislabeled", input=input, labels=labels), refresh, progress)
        columns = {"label": labels, "likelier_label": f"{name}.label", "score": f"{name}.score"}
        return _highest_first(self._table(columns, filter))

    def spoiled(self, *, filter: Filter | None = None, progress: bool | None = None) -> pandas.DataFrame:
        """Returns the columns `id`, `darkness`, `overexposure`, `sharpness` and `emptiness`. Each of these is a field."""
        for name in _SPOILED:
            self._ensure(new_field(name, name), False, progress)
        return self._table({name: name for name in _SPOILED}, filter)

    def _ensure(self, field: pb.Field, refresh: bool, progress: bool | None) -> None:
        info = self._info()
        if known := info.fields.get(field.name):
            is_map = field.source == "map"
            check_is_meant(known, field, any_words=is_map and refresh)
            if is_map and not refresh and (unused := [word for word in field.words if word not in known.words]):
                advice = "pass refresh=True to choose its names again"
                warnings.warn(f"{field.name} exists, and no cluster is named {unused!r:.200}: {advice}", stacklevel=3)
            if not refresh and known.images == info.images:
                return
            field.input, field.background = known.input, known.background
            if refresh:
                self.drop_field(field.name)
            elif not field.projection.weights:
                # Without these, the server takes the field's own, and only finds its job.
                field.ClearField("words")
                field.ClearField("projection")
        try:
            self._fill(field, True, progress, stacklevel=4)
        except AccessError:
            # Adding needs an admin's key, even if the field only lacks some values.
            if refresh or not known:
                raise
            lacking = (info.images or 0) - (known.images or 0)
            warnings.warn(f"{field.name} has no value for {lacking:,} images so far", stacklevel=3)
            return
        info = self._info()
        input = info.fields.get(info.fields[field.name].input)
        if input and (lacking := (info.images or 0) - (input.images or 0)) > 0:
            warnings.warn(f"{field.name} has no value for {lacking:,} images, which lack {input.name}", stacklevel=3)

    def _table(self, columns: Mapping[str, str], filter: Filter | None) -> pandas.DataFrame:
        rows = [{"": row(image, columns)} for page in self._pages(filter) for image in page.images]
        return to_frame(rows, ["id", *columns])


def _highest_first(table: pandas.DataFrame) -> pandas.DataFrame:
    return table.sort_values("score", ascending=False, kind="stable", ignore_index=True)
