// Uploads use batches, because neither browsers nor nginx can stream a request while reading its response.

import { isTransient, OmmaError } from "./error.js";
import { newRequestId } from "./transport.js";
import type { NewImage, WriteResult } from "./types.js";

const MAX_BATCH_IMAGES = 256;
const MAX_BATCH_FILES = 64;
const MAX_BATCH_BYTES = 8 << 20;
const JSON_BYTES_PER_DIMENSION = 22;
/** How long a partial batch waits for more images. */
const MAX_LINGER_MS = 100;

type Upsert = (images: NewImage[], requestId: string) => Promise<WriteResult[]>;

/**
 * Splits images into batches within the limits. An oversized image gets a separate batch. If the source is slow, a
 * partial batch is yielded without waiting for the next image.
 */
export async function* splitIntoBatches(images: Iterable<NewImage> | AsyncIterable<NewImage>): AsyncGenerator<NewImage[]> {
  const source = toAsyncGenerator(images);
  let batch = new Batch();
  try {
    for (;;) {
      const next = source.next();
      const ready = await Promise.race([next, batch.lingerTimeout]);
      if (ready?.done) break;
      if (!ready || !batch.hasRoomFor(ready.value)) {
        yield batch.close();
        batch = new Batch();
      }

      const item = await next;
      if (item.done) break;
      batch.add(item.value);
    }
    if (batch.images.length > 0) yield batch.close();
  } finally {
    batch.close();
    // Awaiting this would delay the upload's own error until a slow source yields again.
    source.return(undefined).catch(() => {});
  }
}

async function* toAsyncGenerator<T>(items: Iterable<T> | AsyncIterable<T>): AsyncGenerator<T> {
  yield* items;
}

/** A batch that is being filled. */
class Batch {
  readonly images: NewImage[] = [];
  /** Resolves when the first image has waited long enough. */
  lingerTimeout = new Promise<undefined>(() => {});
  #timer: ReturnType<typeof setTimeout> | undefined;
  #bytes = 0;

  hasRoomFor(image: NewImage): boolean {
    const count = this.images.length;
    return count === 0 || (count < MAX_BATCH_IMAGES && this.#bytes + reservedBytes(image) <= MAX_BATCH_BYTES);
  }

  add(image: NewImage): void {
    if (this.images.length === 0) {
      this.lingerTimeout = new Promise((resolve) => {
        this.#timer = setTimeout(() => resolve(undefined), MAX_LINGER_MS);
      });
    }
    this.images.push(image);
    this.#bytes += reservedBytes(image);
  }

  close(): NewImage[] {
    clearTimeout(this.#timer);
    return this.images;
  }
}

/** Returns the space that an image takes in a batch. The minimum for a file limits the server's work per request. */
function reservedBytes({ content, embedding, embeddings }: NewImage): number {
  const fileBytes = content instanceof Blob ? content.size : (content?.byteLength ?? 0);
  let dimensions = 0;
  for (const values of [embedding, ...Object.values(embeddings ?? {})]) dimensions += values?.length ?? 0;
  return Math.max(fileBytes + dimensions * JSON_BYTES_PER_DIMENSION, content ? MAX_BATCH_BYTES / MAX_BATCH_FILES : 0);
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
