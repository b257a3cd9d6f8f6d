// Uploads use batches, because neither browsers nor nginx can stream a request while reading its response.

import { isTransient, OmmaError } from "./error.js";
import { newRequestId } from "./transport.js";
import type { NewImage, WriteResult } from "./types.js";

const MAX_BATCH_IMAGES = 64;
const MAX_BATCH_BYTES = 8 << 20;

type Upsert = (images: NewImage[], requestId: string) => Promise<WriteResult[]>;

/** Splits images into batches within the limits and without repeated IDs. An oversized image gets a separate batch. */
export async function* splitIntoBatches(images: Iterable<NewImage> | AsyncIterable<NewImage>): AsyncGenerator<NewImage[]> {
  let batch: NewImage[] = [];
  let bytes = 0;
  for await (const image of images) {
    const size = image.content instanceof Blob ? image.content.size : (image.content?.byteLength ?? 0);
    const isFull = batch.length === MAX_BATCH_IMAGES || (batch.length > 0 && bytes + size > MAX_BATCH_BYTES);
    if (isFull || batch.some(({ id }) => id === image.id)) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(image);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}

/** Upserts a batch. Retries transient errors for as long as each attempt reduces the number of failed images. */
export async function upsertBatch(images: NewImage[], upsert: Upsert): Promise<WriteResult[]> {
  const requestId = newRequestId();
  let results: WriteResult[];
  try {
    results = await upsert(images, requestId);
  } catch (error) {
    if (!(error instanceof OmmaError && (error.code === "INVALID_ARGUMENT" || error.reason === "MESSAGE_TOO_LARGE"))) throw error;
    // One malformed image makes the server reject the whole batch. Bisect the batch to isolate it.
    if (images.length === 1) return images.map(({ id }) => ({ id, error: error.toJSON() }));
    const half = Math.floor(images.length / 2);
    return [...(await upsertBatch(images.slice(0, half), upsert)), ...(await upsertBatch(images.slice(half), upsert))];
  }

  let previousFailures = images.length;
  for (;;) {
    const failures = results.filter((result) => isTransient(result.error)).length;
    if (failures === 0 || failures >= previousFailures) return results;
    previousFailures = failures;
    results = await upsert(images, requestId);
  }
}
