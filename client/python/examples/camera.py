"""Camera alerts: reports each frame that matches an example image, and deletes frames after one day.

Usage: python camera.py EXAMPLE FRAME...
"""

import sys
from datetime import UTC, datetime, timedelta

import omma


def main(example: str, *frames: str) -> None:
    """Stores the frames, and prints those that match."""
    with omma.local("omma-data") as db:
        camera = db.collection("camera", create=True, expiry_attribute="until")
        if not camera.subscriptions.list():
            camera.subscriptions.create("wanted", example, retention=timedelta(days=1))
        for frame in frames:
            camera.upsert(frame, frame, {"until": datetime.now(UTC) + timedelta(days=1)})
        # A long-running consumer would omit `wait=False`, and receive each event within a second.
        for event in camera.subscriptions.events("wanted", wait=False):
            print(f"{event.image_id} at {event.time:%H:%M:%S}")


if __name__ == "__main__":
    main(*sys.argv[1:])
