"""The Python client of Omma, an image search engine. Search by image, by text and by attributes.

```python
import omma

photos = omma.local("omma-data").collection("photos", create=True)
photos.ingest("photos/")
photos.search("query.jpg")
```

`local` starts a server that runs as long as the program, and `connect` connects to a running one. `Collection` has the
methods to store and search images. `omma.aio` is the asynchronous API.
"""

from importlib.metadata import PackageNotFoundError, version

from omma import aio, errors, results
from omma._boosts import Boost, FilterBoost, TimeDecay, ValueBoost, ValueDecay
from omma._facets import Facet
from omma._filters import Condition, Filter, where
from omma._images import ImageInput
from omma._objects import ObjectQuery
from omma._queries import Fields, Query, WeightedTarget
from omma._settings import Consistency
from omma._sources import Source
from omma._sync._attributes import CollectionAttributes
from omma._sync._bulk import CollectionTables
from omma._sync._client import Client, connect, local
from omma._sync._collection import Collection
from omma._sync._duplicates import Comparison, Duplicates
from omma._sync._exploration import CollectionExploration
from omma._sync._fields import CollectionFields
from omma._sync._jobs import Jobs
from omma._sync._learning import CollectionLearning
from omma._sync._matrices import CollectionEmbeddings
from omma._sync._subscriptions import Subscriptions
from omma._sync._writes import CollectionWrites
from omma.errors import OmmaError
from omma.results import Hit, Hits, Image, Images, Job, Report

try:
    __version__ = version("omma")
except PackageNotFoundError:
    # The package is not installed, but imported from its folder.
    __version__ = "0"

__all__ = [
    "Boost",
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
    "Condition",
    "Consistency",
    "Duplicates",
    "Facet",
    "Fields",
    "Filter",
    "FilterBoost",
    "Hit",
    "Hits",
    "Image",
    "ImageInput",
    "Images",
    "Job",
    "Jobs",
    "ObjectQuery",
    "OmmaError",
    "Query",
    "Report",
    "Source",
    "Subscriptions",
    "TimeDecay",
    "ValueBoost",
    "ValueDecay",
    "WeightedTarget",
    "aio",
    "connect",
    "errors",
    "local",
    "results",
    "where",
]
