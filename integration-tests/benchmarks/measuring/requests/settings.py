"""What one run of the benchmark measures, and with which inputs."""

from dataclasses import dataclass
from pathlib import Path

MODEL = "siglip2"
MANY_CLIENTS = 8


@dataclass(frozen=True)
class Release:
    """A build of `omma`, with the flags for its servers."""

    name: str
    binary: Path
    flags: tuple[str, ...] = ()


@dataclass(frozen=True)
class Settings:
    candidate: Release
    baseline: Release | None
    photos: tuple[Path, ...]
    large_photos: Path | None
    interfaces: tuple[str, ...]
    images: int
    hnsw_images: int
    # The numbers of the CPUs on which servers run.
    cores: tuple[int, ...]
    rounds: int
    scale: float
    cache: Path
    # A folder that is deleted after the run.
    scratch: Path

    @property
    def releases(self) -> list[Release]:
        return [self.candidate, self.baseline] if self.baseline else [self.candidate]

    @property
    def oldest_release(self) -> Release:
        """The release whose data folders all releases can open."""
        return self.baseline or self.candidate

    @property
    def one_core(self) -> tuple[int, ...]:
        return self.cores[-1:]

    def count(self, usual: int, at_least: int = 1) -> int:
        """Scales a number of requests."""
        return max(round(usual * self.scale), at_least)
