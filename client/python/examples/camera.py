"""A camera: tells of each frame that shows something, and forgets frames after a day.

Usage: python camera.py WANTED FRAME... WANTED is a picture of what to watch for.
"""

import sys
from datetime import UTC, datetime, timedelta

import omma


def main(wanted: str, *frames: str) -> None:
    """Stores the frames, and prints those that match."""
    with omma.local("omma-data") as db:
        camera = db.collection("camera", create=True, expiry_attribute="until")
        if not camera.subscriptions.list():
            camera.subscriptions.create("wanted", wanted, retention=timedelta(days=1))
        for frame in frames:
            camera.put(frame, frame, {"until": datetime.now(UTC) + timedelta(days=1)})
        # Another program would leave out `wait`, and get each event within a second of its frame.
        for event in camera.subscriptions.events("wanted", wait=False):
            print(f"{event.image_id} at {event.time:%H:%M:%S}")


if __name__ == "__main__":
    main(*sys.argv[1:])
