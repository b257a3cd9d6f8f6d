"""The asynchronous API.

```python
async with omma.aio.connect() as db:
    photos = await db.collection("photos")
    hits = await photos.search("query.jpg")
```

All functions and methods have the same names and arguments as in `omma`. Use `async for` with `photos.list()`,
`subscriptions.events(…)`, `duplicates.groups()` and `duplicates.copies_in(…)`. `ingest` runs in a separate thread.
"""

from omma.aio._client import Client, connect, local
from omma.aio._collection import Collection
from omma.aio._duplicates import CopiesIn, Duplicates
from omma.aio._jobs import Jobs
from omma.aio._learning import CollectionLearning
from omma.aio._models import CollectionModels
from omma.aio._subscriptions import Subscriptions
from omma.aio._writes import CollectionWrites

__all__ = [
    "Client",
    "Collection",
    "CollectionLearning",
    "CollectionModels",
    "CollectionWrites",
    "CopiesIn",
    "Duplicates",
    "Jobs",
    "Subscriptions",
    "connect",
    "local",
]
