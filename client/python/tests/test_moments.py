"""Tests merging video frames into moments."""

import pandas as pd

import omma
from omma.results import Moment


def test_neighboring_frames_become_one_hit(db: omma.Client) -> None:
    videos = db.collection("moments", create=True, dimension=2)
    table = {
        "id": ["cam2.mp4#t=94.0", "cam2.mp4#t=101.0", "photo.jpg"],
        "embedding": [[1.0, 0.01], [1.0, 0.0], [0.0, 1.0]],
        "end_second": [101.0, 118.0, None],
    }
    assert not videos.ingest(pd.DataFrame(table)).failed

    hits = videos.search(embedding=[1, 0], moments=True)
    assert [hit.moment for hit in hits] == [Moment("cam2.mp4", 94, 118, best_second=101, frame_count=2, live=False), None]
    assert str(hits[0].moment) == "cam2.mp4, 1:34\N{EN DASH}1:58"
    assert hits.to_pandas()["moment_end"].iloc[0] == 118
    assert len(videos.search(embedding=[1, 0])) == 3
