// An upload is a series of batches, because neither browsers nor nginx can send a stream while they read its answer.

import { isTemporary, OmmaError } from "./error.js";
import { newRequestId } from "./transport.js";
import type { NewImage, WriteResult } from "./types.js";

const MAX_IMAGES = 64;
const MAX_IMAGE_BYTES = 8 << 20;

type Put = (images: NewImage[], requestId: string) => Promise<WriteResult[]>;

/** Batches within the limits, none with the same id twice. A larger picture is alone. */
export async function* batches(images: Iterable<NewImage> | AsyncIterable<NewImage>): AsyncGenerator<NewImage[]> {
  let batch: NewImage[] = [];
  let bytes = 0;
  for await (const image of images) {
    const size = image.picture instanceof Blob ? image.picture.size : (image.picture?.byteLength ?? 0);
    const isFull = batch.length === MAX_IMAGES || (batch.length > 0 && bytes + size > MAX_IMAGE_BYTES);
    if (isFull || batch.some(({ id }) => id === image.id)) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(image);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}

/** Stores a batch, with as many calls as make progress. */
export async function store(images: NewImage[], put: Put): Promise<WriteResult[]> {
  const requestId = newRequestId();
  let results: WriteResult[];
  try {
    results = await put(images, requestId);
  } catch (error) {
    if (!(error instanceof OmmaError && (error.code === "INVALID_ARGUMENT" || error.reason === "MESSAGE_TOO_LARGE"))) throw error;
    // One malformed image has the whole batch refused, so nothing is stored.
    if (images.length === 1) return images.map(({ id }) => ({ id, error: error.toJSON() }));
    const half = images.length >> 1;
    return [...(await store(images.slice(0, half), put)), ...(await store(images.slice(half), put))];
  }
  for (let before = images.length; ; ) {
    const left = results.filter((result) => isTemporary(result.error)).length;
    if (left === 0 || left >= before) return results;
    before = left;
    results = await put(images, requestId);
  }
}
