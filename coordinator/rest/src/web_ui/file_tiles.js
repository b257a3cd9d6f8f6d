// Lets one tile stand for a whole video or document: its first frame or page, with a badge.
import { formatSpan, formatTime, parseFrameId } from './moments.js';
import { pluralize } from './ui.js';

/** Matches all frames and pages of a file but the first. It excludes live cameras, whose first frame expires. */
const LATER_PARTS = 'page > 1 and (exists(pages) or exists(end_second))';

/** The attributes that all parts of a file share. `taken` is among them as long as it is compared with whole days. */
const FILE_ATTRIBUTE = /^(bytes|camera|caption|duration|folder|format|keywords|pages|place|rating|taken|title|year)$/;
const FILTER_KEYWORD = /^(and|or|not|in|exists|has|words|begins|with|within|k?m|of)$/i;
const FILE_ORDERS = ['', 'id', 'taken', '-taken'];

/**
 * Whether a listing shows one tile for each file. If its filter or order can tell the parts of a file apart, it shows
 * all parts, because a file would vanish if only its later parts matched.
 * @param {State} state
 */
export function listsWholeFiles({ filter, order }) {
  const withoutStrings = filter.replace(/(['"])(\\.|(?!\1)[^\\])*\1/g, ' ');
  const words = withoutStrings.match(/[\p{L}_`][\w.:-]*/gu) ?? [];
  return FILE_ORDERS.includes(order) && words.every((word) => FILE_ATTRIBUTE.test(word) || FILTER_KEYWORD.test(word));
}

/**
 * Restricts a filter to one image of each file. A video keeps its tile if its first frame is a hidden duplicate,
 * because different videos often begin with the same frame.
 * @param {string} filter The user's filter, which may be empty.
 * @param {(filter: string) => string} excludeHidden Removes the duplicates whose kept copies also match a filter.
 */
export function firstPartsOnly(filter, excludeHidden) {
  const firstParts = `not (${LATER_PARTS})${filter && ` and (${filter})`}`;
  return `(${excludeHidden(firstParts)}) or (exists(end_second) and ${firstParts})`;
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
  if (frame && isWholeFile && page === 1 && !live) return duration ? formatTime(Number(duration)) : 'Video';
  if (frame) return formatTime(frame.second, live === true);
  if (!(page && Number(pages) > 1)) return '';
  return isWholeFile ? pluralize(Number(pages), 'page') : `Page ${page} of ${pages}`;
}
