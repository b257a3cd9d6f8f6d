"""The parts of videos that match a search."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC, datetime

from omma._proto import api_pb2 as pb

# The start of the year 10000, which `datetime` cannot represent.
_MAX_UNIX_TIME = 253_402_300_800


@dataclass(frozen=True)
class Moment:
    """A continuous part of a video that matches a query. It prints as the video's ID, followed by `span`."""

    video: str
    start_second: float
    end_second: float
    best_second: float
    """The time of the best frame, which is the hit."""
    frame_count: int
    live: bool
    """Whether the frames come from a live camera. The times are then Unix times."""

    @property
    def span(self) -> str:
        """The start and the end as a player shows them, or as times in UTC for a camera."""
        start = self._format_time(self.start_second)
        end = self._format_time(self.end_second)
        return start if start == end else f"{start}\N{EN DASH}{end}"

    def __str__(self) -> str:
        return f"{self.video}, {self.span}"

    def _format_time(self, second: float) -> str:
        if self.live and second < _MAX_UNIX_TIME:
            return f"{datetime.fromtimestamp(second, UTC):%Y-%m-%dT%H:%M:%SZ}"
        minutes, seconds = divmod(int(second), 60)
        hours, minutes = divmod(minutes, 60)
        return f"{hours}:{minutes:02}:{seconds:02}" if hours else f"{minutes}:{seconds:02}"

    @staticmethod
    def _from_proto(moment: pb.Moment) -> Moment:
        return Moment(
            video=moment.video,
            start_second=moment.start_second,
            end_second=moment.end_second,
            best_second=moment.best_second,
            frame_count=moment.frame_count,
            live=moment.live,
        )
