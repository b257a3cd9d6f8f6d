// Lets one tile stand for a whole video or document: its first frame or page that matches the filter, with a badge.
import { countImages } from './api.js';
import { attributesInFilter } from './filter_text.js';
import { fileOfVideo, formatSpan, formatTime, parseFrameId } from './moments.js';
import { sortAttribute } from './order.js';
import { awaitImageDetails } from './thumbnails.js';
import { pluralize } from './ui.js';

export const FIRST_OF_FILE = 'omma.first_of_file';
/** The attribute that marks duplicates which the user has hidden. */
export const HIDDEN_ATTRIBUTE = 'omma.duplicates.hidden';
const LATER_PARTS = 'page > 1 and (exists(pages) or exists(end_second))';
/** A filter or an order with one of these attributes asks for single frames or pages. */
const PART_ATTRIBUTES = ['video', 'second', 'end_second', 'page', FIRST_OF_FILE];

/**
 * Returns the ID of the file that an image is a part of, or else the image's own.
 * @param {string} id
 */
export function fileOf(id) {
  const frame = parseFrameId(id);
  return frame ? fileOfVideo(frame.video) : id.replace(/#page=\d+$/, '');
}

/**
 * Returns the ID of a document's page.
 * @param {string} id The ID of any page.
 * @param {number} page
 */
export const pageId = (id, page) => (page === 1 ? fileOf(id) : `${fileOf(id)}#page=${page}`);

/**
 * Whether an image is a document's first page and no second one is stored, as after an upload or in an archive.
 * @param {string} collection
 * @param {string} id
 */
export const isOnlyPage = async (collection, id) =>
  id === fileOf(id) && !(await awaitImageDetails(collection, pageId(id, 2))).all.page;

/**
 * Whether a listing shows one tile for each file, instead of one for each of its frames or pages.
 * @param {State} state
 */
export const listsWholeFiles = (state) =>
  ![...attributesInFilter(state.filter), sortAttribute(state)].some((name) => PART_ATTRIBUTES.includes(name));

/**
 * Keeps only the best of a document's pages that match by the same name, tag or other attribute. A page whose own text
 * matches is always kept.
 * @param {Hit[]} hits Best first.
 * @param {Rest.Field[]} fields
 */
export function dropRepeatedPages(hits, fields) {
  const ownTexts = ['page_text', ...fields.filter(({ kind }) => kind === 'text').map(({ name }) => name)];
  const seen = new Set();
  return hits.filter(({ id, matches = [] }) => {
    if (parseFrameId(id) || !matches.length || matches.some(({ attribute }) => ownTexts.includes(attribute)))
      return true;
    // The words of a match in the ID may include the page number.
    const key = JSON.stringify([fileOf(id), matches.map(({ attribute, words }) => attribute === 'id' || words)]);
    const isFirst = !seen.has(key);
    seen.add(key);
    return isFirst;
  });
}

/**
 * Counts the files of a collection, and the hidden copies among them. `fileCount` is null if no file has several frames
 * or pages.
 * @param {string} collection
 * @param {AbortSignal} signal
 */
export async function countFiles(collection, signal) {
  /** @param {string} filter */
  const count = async (filter) => (await countImages(collection, { filter }, { signal })).image_count;
  const isHidden = `${HIDDEN_ATTRIBUTE} = true`;
  const [laterPartCount, hiddenCount] = await Promise.all([count(LATER_PARTS), count(isHidden)]);
  if (!laterPartCount) return { fileCount: null, hiddenCount };
  return {
    fileCount: await count(`${FIRST_OF_FILE} = true`),
    hiddenCount: hiddenCount && (await count(`${FIRST_OF_FILE} = true and ${isHidden}`)),
  };
}

/**
 * Returns the text of a tile's badge, or an empty string for a photo.
 * @param {Hit} hit
 * @param {Rest.Attributes} attributes
 * @param {boolean} isWholeFile
 */
export function badgeText({ id, moment }, { duration, page, pages, live }, isWholeFile) {
  if (moment) return formatSpan(moment);
  const frame = parseFrameId(id);
  if (frame && isWholeFile && !live) return duration ? formatTime(Number(duration)) : 'Video';
  if (frame) return formatTime(frame.second, live === true);
  if (!(page && Number(pages) > 1)) return '';
  return isWholeFile ? pluralize(Number(pages), 'page') : `Page ${page} of ${pages}`;
}
