"""Sources for `Collection.import_table` that read other vector databases.

```python
source = omma.migrate.pgvector.PgvectorSource("postgresql://localhost/shop", "products")
products = source.prepare_collection(omma.connect(), "products", create=True)
products.import_table(source, checkpoint="products.checkpoint")
```

Import `omma.migrate.qdrant` or `omma.migrate.pgvector`. Each requires the extra of the same name.
"""
