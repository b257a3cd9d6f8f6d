"""Dataset exploration: tags, a 2D map of the embeddings, outliers, mislabeled images and image quality."""

from __future__ import annotations

import warnings
from asyncio import to_thread
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from omma._classes import Classes
from omma._exploration import check_settings_match, image_to_row, new_field
from omma._filters import Filter
from omma._label_review import apply_review, reviewed_attribute
from omma._proto import api_pb2 as pb
from omma._tables import BASE_NAMESPACE, to_frame
from omma.aio._fields import CollectionFields
from omma.errors import AccessError

if TYPE_CHECKING:
    import pandas

_QUALITY_FIELDS = ("darkness", "overexposure", "sharpness", "emptiness")


class CollectionExploration(CollectionFields):
    """The `Collection` methods for dataset exploration. They require pandas.

    Each method adds a computed field to the collection if necessary, waits until the field is backfilled, and returns
    one row per image. The field is kept, so later calls only read it, and you can filter, count and sort by its values.
    Notebooks display the rows with thumbnails, and the map as a scatter plot.

    The methods share these arguments:

    - `name`: the name of the field. Raises AlreadyExistsError if it exists with different settings.
    - `input`: the embedding field to compute from. Default: the existing field's input, or for a new field, the
      collection's default field.
    - `filter`: selects the rows to return. The field is always computed for all images.
    - `refresh`: drop the field, and recompute it from the current images.
    - `progress`: whether to show progress. Default: in terminals and in notebooks.
    """

    async def tags(
        self,
        tags: Classes,
        *,
        min_score: float | None = None,
        name: str = "tags",
        input: str = "",
        filter: Filter | None = None,
        progress: bool | None = None,
    ) -> pandas.DataFrame:
        """Returns the columns `id` and `tag`, the best-matching tag if there is one. New images are tagged
        automatically.

        - `tags`: up to 256 names, or a dict from names to descriptions or embeddings, as for `classify`. A tag outside
          the model's vocabulary is never assigned, and causes a warning.
        - `min_score`: the minimum score at which a tag is assigned. With -1, every image gets a tag, as in `classify`.
          The default depends on the model. It is -1 for a dict, or if the model knows only some words of a name.
        """
        settings = await self._tag_settings(name, tags, input)
        field = new_field(name, "tags", input=input, tags=settings, min_score=min_score)
        await self._ensure_field(field, refresh=False, progress=progress)
        return await self._read_table({"tag": name}, filter)

    async def map(
        self,
        cluster_names: Iterable[str] = (),
        *,
        name: str = "map",
        input: str = "",
        filter: Filter | None = None,
        refresh: bool = False,
        progress: bool | None = None,
    ) -> pandas.DataFrame:
        """Returns a 2D embedding map, with the columns `id`, `x`, `y` (both from 0 to 1) and `cluster`.

        New images are placed near similar existing images, so `refresh` the map after adding new kinds of content.

        - `cluster_names`: the candidate names for clusters. Default: the images' labels, or else common words.
          Names only change with `refresh`.
        """
        await self._ensure_field(new_field(name, "map", input=input, cluster_names=cluster_names), refresh, progress)
        table = await self._read_table({column: f"{name}.{column}" for column in ("x", "y", "cluster")}, filter)

        from omma._image_tables import MapTable

        return MapTable(table)

    async def outliers(
        self,
        *,
        name: str = "outlier",
        input: str = "",
        filter: Filter | None = None,
        refresh: bool = False,
        progress: bool | None = None,
    ) -> pandas.DataFrame:
        """Returns the columns `id` and `score`, most unusual image first.

        The score is the mean distance to the nearest neighbors, from 0 to 2. It only changes with `refresh`.
        """
        await self._ensure_field(new_field(name, "outlier", input=input), refresh, progress)
        return _highest_first(await self._read_table({"score": name}, filter))

    async def mislabeled(
        self,
        labels: str,
        *,
        name: str = "mislabeled",
        input: str = "",
        filter: Filter | None = None,
        refresh: bool = False,
        progress: bool | None = None,
    ) -> pandas.DataFrame:
        """Returns the columns `id`, `label`, `suggested_label`, `score` and `needs_review`, most likely mistake first.

        The nearest labeled neighbors vote on the suggested label. The score ranges from 0 to 1, and exceeds 0.5 if
        another label outvotes the current one. `needs_review` is set above 2/3, which is a margin of two to one. Closer
        votes mostly come from classes that the model confuses.

        A label no longer needs a review, and its score drops to 0, once it equals the suggestion or the attribute
        `<labels>_reviewed`. To record a review, set that attribute to the resulting label, as the web UI does. Pass
        `refresh=True` to repeat the vote with the corrected labels.

        - `labels`: the attribute with the labels: strings, integers or booleans.
        """
        await self._ensure_field(new_field(name, "mislabeled", input=input, labels=labels), refresh, progress)
        columns = {"label": labels, "suggested_label": f"{name}.label", "score": f"{name}.score"}
        rows = await self._read_rows({**columns, "reviewed_label": reviewed_attribute(labels)}, filter)
        return _highest_first(await to_thread(self._to_table, map(apply_review, rows), [*columns, "needs_review"]))

    async def quality(self, *, filter: Filter | None = None, progress: bool | None = None) -> pandas.DataFrame:
        """Returns image quality metrics: the columns `id`, `darkness`, `overexposure`, `sharpness` and `emptiness`."""
        for name in _QUALITY_FIELDS:
            await self._ensure_field(new_field(name, source=name), refresh=False, progress=progress)
        return await self._read_table({name: name for name in _QUALITY_FIELDS}, filter)

    async def _ensure_field(self, field: pb.Field, refresh: bool, progress: bool | None) -> None:
        info = await self._info()
        if existing := info.fields.get(field.name):
            is_map = field.source == "map"
            check_settings_match(existing, field, ignore_cluster_names=is_map and refresh)
            unused = [name for name in field.map.cluster_names if name not in existing.cluster_names]
            if is_map and not refresh and unused:
                advice = "pass refresh=True to choose its names again"
                warnings.warn(f"{field.name} exists, and no cluster is named {unused!r:.200}: {advice}", stacklevel=3)
            # Only the server can check whether the embeddings of the tags are the same as before.
            is_complete = existing.images == info.images
            if is_complete and not refresh and not field.tags.embeddings.data:
                return

            field.input = existing.input
            field.background = existing.background
            if refresh:
                await self.drop_field(field.name)
            elif not field.tags.embeddings.data:
                # Adding the field again without settings keeps its existing settings, and returns its backfill job.
                field.ClearField("tags")
                field.ClearField("map")

        try:
            await self._add_and_backfill(field, wait=True, progress=progress, stacklevel=4)
        except AccessError:
            # The backfill job's ID comes from an AddField request, which requires admin permission even if the field
            # exists. Without that permission, do not wait, and use the values that have been computed so far.
            if refresh or not existing:
                raise
            if missing_count := (info.images or 0) - (existing.images or 0):
                warnings.warn(f"{field.name} has no value for {missing_count:,} images so far", stacklevel=3)
            return

        info = await self._info()
        input_field = info.fields.get(info.fields[field.name].input)
        if input_field and (missing_count := (info.images or 0) - (input_field.images or 0)) > 0:
            warnings.warn(
                f"{field.name} has no value for {missing_count:,} images, which lack {input_field.name}", stacklevel=3
            )

    async def _read_table(self, columns: Mapping[str, str], filter: Filter | None) -> pandas.DataFrame:
        rows = await self._read_rows(columns, filter)
        return await to_thread(self._to_table, rows, columns)

    async def _read_rows(self, columns: Mapping[str, str], filter: Filter | None) -> list[dict[str, Any]]:
        return [image_to_row(image, columns) async for page in self._list_pages(filter) for image in page.images]

    def _to_table(self, rows: Iterable[Mapping[str, Any]], columns: Iterable[str]) -> pandas.DataFrame:
        # This precedes the import, because `to_frame` explains how to install pandas if it is missing.
        frame = to_frame(({BASE_NAMESPACE: row} for row in rows), ["id", *columns])

        from omma._image_tables import ImageTable

        table = ImageTable(frame)
        table._thumbnail_loader = self._thumbnail_loader
        return table


def _highest_first(table: pandas.DataFrame) -> pandas.DataFrame:
    return table.sort_values("score", ascending=False, kind="stable", ignore_index=True)
