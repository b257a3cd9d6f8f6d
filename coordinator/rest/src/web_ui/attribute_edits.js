// Changes attributes without overwriting what another client has written, and returns the edits that undo the change.
//
// An edit names the values that it expects. It is applied only if the image still has them, and the write is
// conditional on the etag of that read.
import { collectionPath, describeStatus, jsonPost, MAX_IDS_PER_REQUEST, write } from './api.js';
import { request } from './request.js';

/**
 * Attribute values by name. `undefined` means that the image lacks the attribute.
 * @typedef {Record<string, Rest.Value | undefined>} Values
 * @typedef {{ id: string, from: Values, to: Values }} Edit
 */
/**
 * `doneCount` images have the new values, and `skippedCount` were changed or deleted by someone else. Any others have
 * failed with `error`. `inverse` also covers the writes whose outcome is unknown.
 * @typedef {{
 *   doneCount: number,
 *   skippedCount: number,
 *   error?: Partial<CaughtError>,
 *   inverse: Map<string, Edit>,
 * }} Outcome
 */

/** How often an edit is sent if other attributes of its image keep changing. */
const MAX_ATTEMPTS = 5;

const { rawJSON } = /** @type {JSON & { rawJSON(text: string): unknown }} */ (JSON);

/**
 * Keeps the text of a number that JavaScript would alter, such as the float 5.0 or a 64-bit integer.
 * @param {string} _
 * @param {unknown} value
 * @param {{ source?: string }} context
 */
const keepExactNumber = (_, value, { source } = {}) =>
  typeof value === 'number' && source && source !== String(value) ? rawJSON(source) : value;

/** @type {(name: string, value: unknown) => unknown} */
const writeBigInt = (_, value) => (typeof value === 'bigint' ? rawJSON(String(value)) : value);

/**
 * Returns a text that is the same for equal values, however their numbers and times are spelled.
 * @param {Rest.Value | undefined} value
 */
const comparable = (value) =>
  JSON.stringify(value, (name, part) => {
    if (name === 'time') return Date.parse(part);
    return /[.e]/i.test(part?.rawJSON ?? '') ? Number(part.rawJSON) : writeBigInt(name, part);
  });

/**
 * @param {Rest.Attributes} attributes
 * @param {string[]} names
 * @returns {Values}
 */
export const pickValues = (attributes, names) =>
  Object.fromEntries(names.map((name) => [name, Object.hasOwn(attributes, name) ? attributes[name] : undefined]));

/**
 * @param {Rest.Attributes} attributes
 * @param {Values} values
 */
export const hasValues = (attributes, values) =>
  Object.entries(pickValues(attributes, Object.keys(values))).every(
    ([name, value]) => comparable(value) === comparable(values[name]),
  );

/**
 * Reads up to 1,000 images in order to write their attributes back. Omits those that do not exist.
 * @param {string} collection
 * @param {string[]} ids
 * @param {RequestOptions} [options]
 */
export async function readForEditing(collection, ids, options) {
  const images = [];
  for (let remainingIds = ids; remainingIds.length; ) {
    // `include_absent` shows the effect of unfinished updates by filter, which a write would apply first.
    const body = jsonPost({ ids: remainingIds, include_absent: true }, options);
    const text = await request(collectionPath(collection, '/get'), body, (response) => response.text());
    /** @type {Rest.Images & { remaining_ids: string[] }} */
    const response = JSON.parse(text, keepExactNumber);
    images.push(...response.images.filter(({ absence }) => absence !== 'missing' && absence !== 'expired'));
    remainingIds = response.remaining_ids;
  }
  return images;
}

/**
 * Sends edits, and records their results in `outcome`. Returns those whose image has changed since it was read.
 * @param {string} collection
 * @param {{ edit: Edit, image: Rest.Image }[]} writes
 * @param {Outcome} outcome
 */
async function send(collection, writes, outcome) {
  const updates = writes.map(({ edit: { id, to }, image }) => ({
    id,
    set: to,
    remove: Object.keys(to).filter((name) => to[name] === undefined),
    if_match: image.etag,
  }));
  const options = { ...jsonPost({}), body: JSON.stringify({ updates }, writeBigInt) };

  /** @param {(typeof writes)[number]} write */
  const recordInverse = ({ edit: { id, to }, image }) =>
    outcome.inverse.set(id, { id, from: to, to: pickValues(image.attributes, Object.keys(to)) });

  /** @type {Promise<{ results: { error?: Rest.ErrorStatus }[] }>} */
  const response = write(collectionPath(collection, '/update'), options);
  const { results } = await response.catch((error) => {
    if (!error.isClientError) writes.forEach(recordInverse);
    throw error;
  });

  const outdatedEdits = [];
  for (const [index, { error }] of results.entries()) {
    if (!error || ['UNAVAILABLE', 'DEADLINE_EXCEEDED'].includes(error.code)) recordInverse(writes[index]);
    if (!error) outcome.doneCount += 1;
    else if (error.reason === 'IMAGE_CHANGED') outdatedEdits.push(writes[index].edit);
    else outcome.error ??= { message: describeStatus(error) };
  }
  return outdatedEdits;
}

/**
 * @param {string} collection
 * @param {Edit[]} edits
 * @param {Outcome} outcome
 */
async function applyBatch(collection, edits, outcome) {
  for (let pending = edits, attempt = 1; pending.length; attempt += 1) {
    const ids = pending.map(({ id }) => id);
    const images = new Map((await readForEditing(collection, ids)).map((image) => [image.id, image]));
    const writes = [];
    for (const edit of pending) {
      const image = images.get(edit.id);
      if (image && hasValues(image.attributes, edit.to)) outcome.doneCount += 1;
      else if (image && hasValues(image.attributes, edit.from) && attempt <= MAX_ATTEMPTS) writes.push({ edit, image });
      else outcome.skippedCount += 1;
    }
    pending = writes.length ? await send(collection, writes, outcome) : [];
  }
}

/**
 * Applies edits in batches, and stops at the first request that fails. Applying them again is harmless.
 * @param {string} collection
 * @param {Edit[]} edits
 * @param {(finishedCount: number) => void} onProgress
 */
export async function applyEdits(collection, edits, onProgress = () => {}) {
  /** @type {Outcome} */
  const outcome = { doneCount: 0, skippedCount: 0, inverse: new Map() };
  try {
    for (let from = 0; from < edits.length; from += MAX_IDS_PER_REQUEST) {
      onProgress(from);
      await applyBatch(collection, edits.slice(from, from + MAX_IDS_PER_REQUEST), outcome);
    }
  } catch (error) {
    outcome.error = /** @type {CaughtError} */ (error);
  }
  return outcome;
}
