"""The asynchronous API.

```python
async with omma.aio.connect() as db:
    photos = await db.collection("photos")
    hits = await photos.search("query.jpg")
```

All functions and methods have the same names and arguments as in `omma`. Use `async for` with `photos.list()`. `ingest` runs
in a separate thread.
"""

from omma.aio._client import Client, connect, local
from omma.aio._collection import Collection
from omma.aio._jobs import Jobs

__all__ = ["Client", "Collection", "Jobs", "connect", "local"]
