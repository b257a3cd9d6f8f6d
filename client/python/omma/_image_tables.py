"""DataFrames that notebooks display with thumbnails or with a plot. Importing this module requires pandas."""

from __future__ import annotations

import base64
import html
from typing import Any, ClassVar, Self

import pandas

from omma._scatter_plot import render_scatter_plot
from omma._thumbnails import ThumbnailLoader

_MAX_DISPLAYED_ROWS = 24


class ImageTable(pandas.DataFrame):
    """A DataFrame with one row per image. Notebooks show its first rows with thumbnails, as long as it has the IDs."""

    # pandas copies the attributes in `_metadata` to derived tables, which it creates with `_constructor`.
    _metadata: ClassVar[list[str]] = ["_thumbnail_loader"]
    _thumbnail_loader = ThumbnailLoader()

    @property
    def _constructor(self) -> type[Self]:
        return type(self)

    def _repr_html_(self) -> str:
        displayed = self.head(_MAX_DISPLAYED_ROWS)
        ids = _image_ids(displayed)
        thumbnails = self._thumbnail_loader.fetch([*dict.fromkeys(ids)]) if ids else {}
        if not thumbnails:
            return _render_plain_table(self)

        header = "".join(f"<th>{_format_cell(name)}</th>" for name in ["", self.index.name, *self.columns])
        rows = [_render_row(thumbnails.get(id), cells) for id, cells in zip(ids, displayed.itertuples(), strict=True)]
        hidden_count = len(self) - len(displayed)
        footer = f"<p>… and {hidden_count:,} more</p>" if hidden_count else ""
        return f'<table class="dataframe"><thead><tr>{header}</tr></thead><tbody>{"".join(rows)}</tbody></table>{footer}'


class MapTable(pandas.DataFrame):
    """A DataFrame that notebooks show with a scatter plot, as long as it has the columns `x`, `y` and `cluster`."""

    @property
    def _constructor(self) -> type[Self]:
        return type(self)

    def _repr_html_(self) -> str:
        has_points = self.columns.is_unique and "cluster" in self and {"x", "y"} <= {*self.select_dtypes("float")}
        return (render_scatter_plot(self) if has_points else "") + _render_plain_table(self)


def _image_ids(table: pandas.DataFrame) -> list[str]:
    """Returns the ID of each row, from the column or the index named `id`. Returns no IDs if there is neither."""
    if [*table.columns].count("id") == 1:
        return [*map(str, table["id"])]
    return [*map(str, table.index)] if table.index.name == "id" else []


def _render_plain_table(table: pandas.DataFrame) -> str:
    plain_table: Any = pandas.DataFrame(table)
    return str(plain_table._repr_html_() or "")


def _render_row(thumbnail: bytes | None, cells: tuple[Any, ...]) -> str:
    image = ""
    if thumbnail:
        source = base64.b64encode(thumbnail).decode()
        image = f'<img alt="" style="max-width:128px;max-height:96px" src="data:image/jpeg;base64,{source}">'
    return "<tr>" + "".join(f"<td>{cell}</td>" for cell in [image, *map(_format_cell, cells)]) + "</tr>"


def _format_cell(value: Any) -> str:
    if value is None:
        return ""
    return f"{value:.3f}" if isinstance(value, float) else html.escape(str(value))
