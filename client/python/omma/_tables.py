"""Turns results into DataFrames. pandas is optional, and only imported when a table is made."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from omma.errors import invalid_argument

if TYPE_CHECKING:
    import pandas


def to_frame(records: Iterable[Mapping[str, Mapping[str, Any]]], always: Sequence[str]) -> pandas.DataFrame:
    """Returns a row for each record, and a column for each value that some record has. The columns `always` come first.

    A record has its values in parts, such as `{"": {"id": …}, "attribute": {…}}`. If an earlier part has a name in any
    record, the column of a later one begins with its part: `attribute_id`. None is no value.
    """
    try:
        import pandas
    except ImportError as error:
        raise ImportError("to_pandas needs pandas: pip install 'omma[pandas]'") from error

    parts: dict[str, dict[str, dict[int, Any]]] = {"": {name: {} for name in always}}
    rows = [*records]
    for row, record in enumerate(rows):
        for part, values in record.items():
            of_part = parts.setdefault(part, {})
            for name, value in values.items():
                if value is not None:
                    of_part.setdefault(name, {})[row] = value
    columns: dict[str, Any] = {}
    names = {name for of_part in parts.values() for name in of_part}
    for part, of_part in parts.items():
        for name, cells in of_part.items():
            column = f"{part}_{name}" if name in columns else name
            while column != name and (column in names or column in columns):
                column += "_"
            # pandas would make floats of integers with gaps, and so change the large ones.
            has_gaps = 0 < len(cells) < len(rows) and all(type(cell) is int for cell in cells.values())
            kinds = {type(cell) for cell in cells.values()}
            would_round = float in kinds and any(type(cell) is int and abs(cell) > 2**53 for cell in cells.values())
            dtype = "Int64" if has_gaps else "object" if would_round else None
            columns[column] = pandas.Series([*map(cells.get, range(len(rows)))], dtype=dtype)
    return pandas.DataFrame(columns)


def with_id_column(table: Any) -> Any:
    """Returns a DataFrame whose index has become a column, if it is called `id`. Raises InvalidArgumentError if two columns
    have one name, because one of them would be lost.
    """
    columns = [*map(str, table.columns)]
    if len({*columns}) < len(columns):
        raise invalid_argument(f"the table has several columns with one name: {', '.join(columns)}")
    return table.reset_index() if table.index.name == "id" and "id" not in columns else table
