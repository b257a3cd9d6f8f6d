"""The asynchronous API.

```python
async with omma.aio.connect() as db:
    photos = await db.collection("photos")
    hits = await photos.search("query.jpg")
```

All functions and methods have the same names and arguments as in `omma`. Use `async for` with `photos.list()`,
`subscriptions.events(…)`, `duplicates.groups()` and `duplicates.compare(…)`. `ingest` runs in a separate thread.
Instead of `len(photos)`, use `await photos.count()`.
"""

from omma.aio._attributes import CollectionAttributes
from omma.aio._bulk import CollectionTables
from omma.aio._client import Client, connect, local
from omma.aio._collection import Collection
from omma.aio._duplicates import Comparison, Duplicates
from omma.aio._exploration import CollectionExploration
from omma.aio._fields import CollectionFields
from omma.aio._jobs import Jobs
from omma.aio._learning import CollectionLearning
from omma.aio._matrices import CollectionEmbeddings
from omma.aio._subscriptions import Subscriptions
from omma.aio._writes import CollectionWrites

__all__ = [
    "Client",
    "Collection",
    "CollectionAttributes",
    "CollectionEmbeddings",
    "CollectionExploration",
    "CollectionFields",
    "CollectionLearning",
    "CollectionTables",
    "CollectionWrites",
    "Comparison",
    "Duplicates",
    "Jobs",
    "Subscriptions",
    "connect",
    "local",
]
