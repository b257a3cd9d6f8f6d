"""Reads a PostgreSQL table with pgvector columns. Requires `pip install 'omma[pgvector]'`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from omma._bulk.source import UnreadableValue
from omma.errors import invalid_argument
from omma.migrate._source import PAGE_SIZE, DatabaseSource, Page, Record, source_error, warn_about_omissions
from omma.migrate._vectors import Metric, VectorColumn, assign_fields

try:
    import psycopg
    from psycopg import sql
    from psycopg.adapt import Loader
except ImportError as error:
    raise ImportError("migrating from pgvector needs Psycopg: pip install 'omma[pgvector]'") from error

__all__ = ["PgvectorSource"]

_VECTOR_TYPES = ("vector", "halfvec")
_TIME_TYPES = ("date", "timestamp", "timestamptz")
_OMITTED_TYPES = ("bit", "bytea", "sparsevec", "tsvector", "_bytea", "_halfvec", "_vector")
# Metrics by the suffix of an index's operator class. If a column has several indexes, the first entry that matches wins.
_METRICS: Mapping[str, Metric] = {
    "_l1_ops": "Manhattan distance",
    "_ip_ops": "dot product",
    "_l2_ops": "Euclidean distance",
    "_cosine_ops": "cosine",
}
# Selects the fields of `_Column`. A domain is replaced by its base type.
_COLUMNS_QUERY = """
    SELECT attname, base.typname, greatest(atttypmod, declared.typtypmod),
        EXISTS (SELECT FROM pg_constraint WHERE conrelid = attrelid AND contype = 'p' AND conkey = ARRAY[attnum]),
        ARRAY (
            SELECT opcname::text FROM pg_index JOIN pg_opclass ON pg_opclass.oid = indclass[0]
            WHERE indrelid = attrelid AND indkey[0] = attnum
        )
    FROM pg_attribute
    JOIN pg_type declared ON declared.oid = atttypid
    JOIN pg_type base ON base.oid = coalesce(nullif(declared.typbasetype, 0), atttypid)
    WHERE attrelid = %s::regclass AND attnum > 0 AND NOT attisdropped
    ORDER BY attnum
"""


@dataclass(frozen=True)
class _Column:
    name: str
    type: str
    type_modifier: int
    """The dimension of a vector column, or -1 if it is not declared."""
    is_primary_key: bool
    operator_classes: list[str]

    def select_expression(self) -> sql.Composable:
        """Returns an expression whose result Psycopg converts to a type that the import accepts."""
        name = sql.Identifier(self.name)
        if self.type in _VECTOR_TYPES:
            return sql.SQL("{}::real[]").format(name)
        if self.type in _TIME_TYPES:
            template = "CASE {0} WHEN 'infinity' THEN '9999-12-31' WHEN '-infinity' THEN '0001-01-01' ELSE {0} END"
            return sql.SQL(template).format(name)
        # JSON would turn the float 9.0 into an integer, and bytes into a string.
        if self.type in ("float4", "float8", "numeric", "bytea"):
            return name
        return sql.SQL("to_jsonb({})").format(name)


class _TimeLoader(Loader):  # type: ignore[misc]
    """Parses dates and times. Psycopg's own loaders fail the whole query if one year is out of range."""

    def load(self, data: Any) -> datetime | UnreadableValue:
        text = bytes(data).decode()
        try:
            return datetime.fromisoformat(text)
        except ValueError:
            return UnreadableValue(f"{text} is not between the years 1 and 9999")


class PgvectorSource(DatabaseSource):
    """The rows of a table or view, as a source for `Collection.import_table`. Other columns become attributes.

    - `url`: a libpq connection string, such as `postgresql://reader@db.example/shop`.
    - `table`: the name as you would write it in SQL, such as `products` or `shop."Products"`.
    - `id`: a column with unique IDs. Default: the primary key.
    - `image`: a column with the bytes, paths or URLs of the image files, from which Omma makes thumbnails.
    - `embeddings`: the vector column for each field. By default, a single vector column goes to the collection's first
      field, and several go to fields of the same names.

    Warns about columns that are omitted. Raises InvalidArgumentError if the table cannot be read.
    """

    def __init__(
        self,
        url: str,
        table: str,
        *,
        id: str | None = None,
        image: str | None = None,
        embeddings: Mapping[str, str] | None = None,
    ) -> None:
        self._url = url
        with self._connect() as connection:
            # PostgreSQL quotes the name that it returns.
            [(quoted_table,)] = connection.execute("SELECT %s::regclass::text", [table])
            self._table = sql.SQL(quoted_table)
            columns = [_Column(*row) for row in connection.execute(_COLUMNS_QUERY, [table])]
            self._id_column = _find_column(columns, id) if id else _find_primary_key(columns)
            self._check_unique_ids(connection)
            fields = assign_fields([*self._describe_vectors(connection, columns)], embeddings)
            address = [connection.info.host, connection.info.port, connection.info.dbname]

        image_column = _find_column(columns, image) if image else None
        others = [column for column in columns if column != self._id_column and column != image_column]
        omitted = [f"{column.name} ({column.type})" for column in others if column.type in _OMITTED_TYPES]
        warn_about_omissions("columns", omitted)

        self._value_columns = [column for column in others if column.type not in _VECTOR_TYPES + _OMITTED_TYPES]
        if image_column:
            self._value_columns.append(image_column)
        self._vector_columns = [_find_column(columns, vector.name) for vector in fields.values()]
        # A page with image files must fit in memory.
        self._page_size = 8 if image_column and image_column.type == "bytea" else PAGE_SIZE
        super().__init__([*address, quoted_table, self._id_column.name], fields, image)

    def count(self) -> int:
        """Returns the number of rows."""
        with self._connect() as connection:
            [(count,)] = connection.execute(sql.SQL("SELECT count(*) FROM {}").format(self._table))
        return int(count)

    def _read_pages(self, position: Any) -> Iterator[Page]:
        # Qualify the column, so that ORDER BY does not refer to the output column, which is cast to text.
        id = sql.Identifier("source", self._id_column.name)
        query = sql.SQL("SELECT {id}::text, {columns} FROM {table} AS source WHERE {remaining} ORDER BY {id}").format(
            id=id,
            columns=sql.SQL(", ").join(column.select_expression() for column in self._vector_columns + self._value_columns),
            table=self._table,
            remaining=True if position is None else sql.SQL("{} > {}").format(id, position),
        )

        # A named cursor keeps the result on the server.
        with self._connect() as connection, connection.cursor(name="omma_migration") as cursor:
            cursor.execute(query)
            while records := [self._to_record(row) for row in cursor.fetchmany(self._page_size)]:
                yield Page(records, position=records[-1].id)

    def _to_record(self, row: tuple[Any, ...]) -> Record:
        cells = iter(row)
        id = next(cells)
        vectors = {column.name: next(cells) for column in self._vector_columns}
        values = {column.name: next(cells) for column in self._value_columns}
        return Record(id, vectors, values)

    @contextmanager
    def _connect(self) -> Iterator[psycopg.Connection[Any]]:
        try:
            with psycopg.connect(self._url, client_encoding="utf8") as connection:
                connection.read_only = True
                for time_type in _TIME_TYPES:
                    connection.adapters.register_loader(time_type, _TimeLoader)
                # Override server settings that round floats, or change how times are written.
                connection.execute("SET LOCAL extra_float_digits = 3; SET LOCAL timezone = 'UTC'; SET LOCAL datestyle = ISO")
                yield connection
        except psycopg.Error as error:
            raise source_error("PostgreSQL", error) from error

    def _check_unique_ids(self, connection: psycopg.Connection[Any]) -> None:
        """Rejects an ID column with which rows would overwrite each other, or be skipped when a migration resumes."""
        if self._id_column.is_primary_key:
            return

        name = self._id_column.name
        query = sql.SQL("SELECT count(*) - count(DISTINCT {}) FROM {}").format(sql.Identifier(name), self._table)
        [(count,)] = connection.execute(query)
        if count:
            raise invalid_argument(f"the column {name!r} is null or repeated in {count:,} rows; choose a unique ID column")

    def _describe_vectors(self, connection: psycopg.Connection[Any], columns: list[_Column]) -> Iterator[VectorColumn]:
        """Yields the dense vector columns, except those with neither a declared dimension nor any value."""
        for column in columns:
            if column.type not in _VECTOR_TYPES:
                continue

            dimension = column.type_modifier
            if dimension < 0:
                query = sql.SQL("SELECT (SELECT cardinality({0}::real[]) FROM {1} WHERE {0} IS NOT NULL LIMIT 1)")
                [(dimension,)] = connection.execute(query.format(sql.Identifier(column.name), self._table))
            if dimension:
                yield VectorColumn(column.name, dimension, _find_metric(column))


def _find_metric(column: _Column) -> Metric | None:
    return next((metric for suffix, metric in _METRICS.items() if column.type + suffix in column.operator_classes), None)


def _find_column(columns: list[_Column], name: str) -> _Column:
    for column in columns:
        if column.name == name:
            return column
    raise invalid_argument(f"the table has no column {name!r}; it has {', '.join(column.name for column in columns)}")


def _find_primary_key(columns: list[_Column]) -> _Column:
    for column in columns:
        if column.is_primary_key:
            return column
    raise invalid_argument("the table has no single-column primary key; name the ID column with --id, or id= in Python")
