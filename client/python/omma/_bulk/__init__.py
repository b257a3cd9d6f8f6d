"""Bulk import and export of tables.

An import reads batches of rows from a `source`, converts each row to an image (`rows`), and stores the images with the
same pipeline as `ingest` (`importer`). An export converts the pages of an image listing to Arrow (`export_schema`), and
writes them to Parquet files (`exporter`).

pyarrow is optional, so the modules that need it are only imported on first use.
"""
