"""The requests of the soak test. The amount of data is constant, but IDs, words and embeddings keep changing."""

import io
import itertools
from datetime import timedelta

import numpy
from blake3 import blake3
from PIL import Image

from .ledger import Ledger, Record
from .schedule import Task

# In seconds, including the client's retries.
REQUEST_TIMEOUT = 120
VECTOR_COUNT = 10_000
PHOTO_COUNT = 100
# At 64 upserts per second, each shard group compacts its store (8 memtables of 16 MiB) at least once in 40 minutes.
DIMENSION = 1024
UPSERT_BATCH = 128
SMALL_BATCH = 8
FILL_BATCH = 500
# Like real embeddings, the vectors lie in a subspace of low dimension.
INTRINSIC_DIMENSION = 16
FINGERPRINT_BITS = 64
BUCKET_COUNT = 100
WORDS = ["chair", "table", "lamp", "sofa", "shelf", "mirror", "carpet"]
K = 10


def sign_bits(embedding):
    """Returns a fingerprint of an embedding that normalization does not change."""
    return numpy.packbits(numpy.signbit(embedding[:FINGERPRINT_BITS])).tobytes()


def check_hits(hits):
    assert hits.complete and len(hits) == K, f"incomplete result with {len(hits)} hits"


class Workload:
    def __init__(self, cluster, client, seed):
        self.cluster = cluster
        self.client = client
        self.backups = cluster.folder / "backups"
        self.random = numpy.random.default_rng(seed)
        self.basis = self.random.standard_normal((INTRINSIC_DIMENSION, DIMENSION), dtype=numpy.float32)
        self.versions = itertools.count(1)
        self.new_ids = (f"v{number}" for number in itertools.count())
        self.ids = list(itertools.islice(self.new_ids, VECTOR_COUNT))

        vectors = client.collection(
            "vectors", create=True, dimension=DIMENSION, text_attributes=["title"], tombstone_retention=timedelta(minutes=5)
        )
        self.vectors = Ledger(vectors, lambda image: sign_bits(image.embedding))
        self.photos = Ledger(client.collection("photos", create=True), lambda image: image.digest)

    def tasks(self):
        return [
            Task("write", 2, self.write_vectors),
            Task("search", 0.25, self.search_vectors),
            Task("photo upsert", 4, self.upsert_photo),
            Task("photo search", 10, self.search_photos),
            Task("collection lifecycle", 10, self.cycle_collection),
            Task("update job", 20, self.update_by_filter),
            Task("duplicates job", 140, self.find_duplicates),
            # This interval is no divisor of the fault interval, so that backups meet faults at different stages.
            Task("backup", 70, self.back_up),
        ]

    def fill(self):
        for start in range(0, VECTOR_COUNT, FILL_BATCH):
            self.upsert_vectors(self.ids[start : start + FILL_BATCH])
        for number in range(K):
            self.upsert_photo(-number)

    def random_embeddings(self, count):
        embeddings = self.random.standard_normal((count, INTRINSIC_DIMENSION), dtype=numpy.float32) @ self.basis
        # Stored embeddings are quantized, so a value near zero would lose its sign.
        embeddings[:, :FINGERPRINT_BITS] = numpy.copysign(1, embeddings[:, :FINGERPRINT_BITS])
        return embeddings

    def random_jpeg(self):
        colors = self.random.integers(256, size=(6, 8, 3), dtype=numpy.uint8)
        file = io.BytesIO()
        Image.fromarray(colors).resize((320, 240)).save(file, "JPEG")
        return file.getvalue()

    def write_vectors(self, _number):
        """Replaces a few images with new IDs, overwrites more, and updates the attributes of others."""
        positions = self.random.choice(VECTOR_COUNT, UPSERT_BATCH + SMALL_BATCH, replace=False)
        replaced = positions[:SMALL_BATCH]
        self.delete_vectors([self.ids[position] for position in replaced])
        for position in replaced:
            self.ids[position] = next(self.new_ids)

        ids = [self.ids[position] for position in positions]
        self.upsert_vectors(ids[:UPSERT_BATCH])
        self.update_vectors(ids[UPSERT_BATCH:])

    def upsert_vectors(self, ids):
        version = next(self.versions)
        rows = []
        changes = {}
        for image_id, embedding in zip(ids, self.random_embeddings(len(ids)), strict=True):
            bucket = int(self.random.integers(BUCKET_COUNT))
            title = f"{WORDS[bucket % len(WORDS)]} batch{version}"
            attributes = {"external_version": version, "revision": version, "bucket": bucket, "title": title}
            rows.append((image_id, embedding, attributes))
            changes[image_id] = Record(version, sign_bits(embedding))

        with self.vectors.writing(changes):
            report = self.vectors.collection.ingest(rows, progress=False)
            assert not report.failed, report.failed[0]

    def update_vectors(self, ids):
        version = next(self.versions)
        records = self.vectors.records
        known_ids = [image_id for image_id in ids if image_id in records and image_id not in self.vectors.uncertain]
        changes = {image_id: records[image_id]._replace(revision=version) for image_id in known_ids}
        attributes = {"external_version": version, "revision": version}
        with self.vectors.writing(changes):
            report = self.vectors.collection.update_many(dict.fromkeys(known_ids, attributes))
            assert not report.failed, report.failed[0]

    def delete_vectors(self, ids):
        """Deletes images, and checks that an older upsert cannot bring one back."""
        version = next(self.versions)
        with self.vectors.writing(dict.fromkeys(ids)):
            self.vectors.collection.delete_versioned(dict.fromkeys(ids, version))
        effect = self.vectors.collection.upsert(ids[0], self.basis[0], external_version=version - 1)
        assert effect == "stale", f"an outdated upsert of {ids[0]} was {effect}"

    def search_vectors(self, number):
        variants = [{}, {"filter": "bucket < 50"}, {"filter": "bucket = 7"}, {"keywords": WORDS[number % len(WORDS)]}]
        options = variants[number % len(variants)]
        check_hits(self.vectors.collection.search(embedding=self.random_embeddings(1), k=K, **options))

    def upsert_photo(self, number):
        image_id = f"{number % PHOTO_COUNT}.jpg"
        content = self.random_jpeg()
        with self.photos.writing({image_id: Record(number, blake3(content).digest())}):
            self.photos.collection.upsert(image_id, content, {"revision": number})

    def search_photos(self, _number):
        check_hits(self.photos.collection.search(self.random_jpeg(), k=K, thumbnail=True, include_hidden=True))

    def cycle_collection(self, number):
        """Creates, deletes and undeletes a collection. Then purges it, or occasionally leaves it to expire."""
        name = f"temporary-{number}"
        collection = self.client.collection(name, create=True, dimension=DIMENSION)
        collection.ingest(self.random_embeddings(SMALL_BATCH), progress=False)
        self.client.delete_collection(name)
        count = self.client.undelete_collection(name).count()

        self.client.delete_collection(name)
        if number % 4 != 0:
            self.client.purge_collection(name)
        assert count == SMALL_BATCH, f"{name} had {count} of {SMALL_BATCH} images after the undelete"

    def update_by_filter(self, number):
        count = self.vectors.collection.update_matching(f"bucket = {number % BUCKET_COUNT}", {"job": number})
        assert count > 0, "the job updated no images"

    def find_duplicates(self, _number):
        job = self.photos.collection.duplicates.find(wait=False)
        self.client.jobs.wait(job, timeout=5 * REQUEST_TIMEOUT, progress=False)

    def back_up(self, _number):
        for name in ("vectors", "photos"):
            self.cluster.omma("backup", "-c", name, "--to", self.backups, "--keep", 3, "--timeout", f"{REQUEST_TIMEOUT}s")

    def verify_backups(self):
        self.cluster.omma("backup", "verify", self.backups)
