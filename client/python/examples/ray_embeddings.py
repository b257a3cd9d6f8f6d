"""Embeds images with transformers in Ray workers, and stores each image with its embedding.

The Parquet files need the columns `id` and `image`, which holds the bytes of an image file. Other columns become
attributes. OMMA_ENDPOINT and OMMA_API_KEY select the cluster.
"""

import argparse
import contextlib
import io
from typing import Any

import pyarrow as pa
import ray
import torch
from PIL import Image, ImageOps
from transformers import AutoImageProcessor, AutoModel

import omma
from omma.ray import OmmaDatasink


class Embedder:
    """Runs a SigLIP or DINOv2 model. Ray creates one instance in each worker."""

    def __init__(self, repository: str) -> None:
        self.device = "cuda" if torch.cuda.is_available() else "cpu"
        self.processor = AutoImageProcessor.from_pretrained(repository)
        model = AutoModel.from_pretrained(repository)
        self.model = getattr(model, "vision_model", model).to(self.device)

    def __call__(self, batch: pa.Table) -> pa.Table:
        """Adds the column `vector`. It is null for a file that Pillow cannot decode, which Omma then embeds or rejects."""
        pixels_by_row = {}
        for row, content in enumerate(batch["image"].to_pylist()):
            with contextlib.suppress(OSError, Image.DecompressionBombError):
                pixels_by_row[row] = self.preprocess(content)

        vectors = dict(zip(pixels_by_row, self.embed([*pixels_by_row.values()]), strict=True))
        column = pa.array([vectors.get(row) for row in range(len(batch))], pa.list_(pa.float32()))
        return batch.append_column("vector", column)

    def preprocess(self, content: bytes) -> Any:
        """Decodes an image file to the model's input. Applies the EXIF orientation, as Omma does."""
        image = ImageOps.exif_transpose(Image.open(io.BytesIO(content))).convert("RGB")
        return self.processor(images=image, return_tensors="pt").pixel_values

    def embed(self, pixels: list[Any]) -> Any:
        """Returns one embedding for each input."""
        if not pixels:
            return []
        with torch.inference_mode():
            return self.model(pixel_values=torch.cat(pixels).to(self.device)).pooler_output.tolist()


def main() -> None:
    """Loads the images, and prints the report."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parquet", help="a Parquet file or folder, local or in a bucket")
    parser.add_argument("collection")
    parser.add_argument("--model", default="google/siglip2-base-patch16-224", help="a Hugging Face repository")
    parser.add_argument("--field", default="siglip2", help="the collection's field for this model")
    parser.add_argument("--workers", type=int, default=1)
    parser.add_argument("--gpus-per-worker", type=float, default=0)
    parser.add_argument("--rejected", help="a folder or bucket URL for rejected rows; without it, they stop the load")
    arguments = parser.parse_args()

    sink = OmmaDatasink(
        omma.connect().collection(arguments.collection),
        embeddings={arguments.field: "vector"},
        rejected=arguments.rejected,
    )
    images = ray.data.read_parquet(arguments.parquet).map_batches(
        Embedder,
        fn_constructor_args=[arguments.model],
        batch_size=64,
        batch_format="pyarrow",
        compute=ray.data.ActorPoolStrategy(size=arguments.workers),
        num_gpus=arguments.gpus_per_worker,
    )
    images.write_datasink(sink, concurrency=8)
    print(sink.report)


if __name__ == "__main__":
    main()
