// Provides random access to a timeline's images: newest first, then undated ones. Only a few pages are cached. The API
// can start a listing at a time but not at an index, so image counts per period are used to map indexes to times.
import { countImages, listImagesWithPost, quoteString } from './api.js';
import { fetchDateHistogram, takenBeforeFilter, toIsoString } from './dates.js';
import { nonNull } from './ui.js';

const PAGE_SIZE = 200;
/** The number of images to keep cached on each side of the last requested index. */
const CACHE_RADIUS = 5 * PAGE_SIZE;
/** Images with the same time, or without one, can only be searched page by page. The search ends after this many. */
const MAX_SCANNED_IMAGES = 100 * PAGE_SIZE;
const DAY_MS = 24 * 60 * 60 * 1000;
const SECOND_MS = 1000;
const DEFAULT_ASPECT_RATIO = 4 / 3;
const MIN_ASPECT_RATIO = 0.4;
const MAX_ASPECT_RATIO = 4;

/**
 * A period, with the index of its newest image.
 * @typedef {Period & { index: number }} Span
 */
/**
 * A position at which a listing can start. The listing has the images taken before the time `before`, or the undated
 * images if `before` is null.
 * @typedef {{ index: number, before: number | null, token?: string }} Cursor
 */

/**
 * Assigns consecutive index ranges to the non-empty periods, starting at `firstIndex`.
 * @param {Period[]} periods
 * @param {number} firstIndex
 * @returns {Span[]}
 */
function toSpans(periods, firstIndex) {
  let next = firstIndex;
  return periods
    .filter(({ count }) => count > 0)
    .map((period) => {
      next += period.count;
      return { ...period, index: next - period.count };
    });
}

/**
 * Reduces an image to its ID and aspect ratio, to save memory.
 * @param {Rest.Image} image
 * @returns {Hit}
 */
const toHit = ({ id, file_attributes: { width, height } }) => ({
  id,
  aspectRatio: Math.min(
    MAX_ASPECT_RATIO,
    Math.max(MIN_ASPECT_RATIO, Number(width) / Number(height) || DEFAULT_ASPECT_RATIO),
  ),
});

export class TimelineSource {
  /**
   * The cached images by index. Null marks an index that is empty because images were deleted.
   * @type {Map<number, Hit | null>}
   */
  hits = new Map();
  /**
   * The page tokens received so far, by the index of the page's first image.
   * @type {Map<number, Cursor>}
   */
  cursors = new Map();
  /**
   * Serializes loading, which modifies `spans`.
   * @type {Promise<unknown>}
   */
  queue = Promise.resolve();

  /**
   * @param {string} collection
   * @param {DateHistogram} dates
   */
  constructor(collection, { filter, periods, count }) {
    this.collection = collection;
    this.filter = filter;
    this.count = count;
    this.months = toSpans(periods, 0);
    /** Initially one span per month. Large spans are split on demand. */
    this.spans = [...this.months];
    this.datedCount = periods.reduce((sum, period) => sum + period.count, 0);
    /** The number of images that allow random access: all dated images, plus the undated images fetched so far. */
    this.seekableCount = this.datedCount;
  }

  /**
   * Performs one step of loading the image at `index`: either narrows down its time span, or loads a page. Does nothing
   * if the image is cached. Several steps may be needed.
   * @param {number} index
   */
  loadToward(index) {
    const task = this.queue.then(() => (this.hits.has(index) ? undefined : this.#loadToward(index)));
    this.queue = task.catch(() => {});
    return task;
  }

  /** @param {number} index */
  async loadHitAt(index) {
    if (index < 0 || index >= this.count) return null;
    while (!this.hits.has(index)) await this.loadToward(index);
    return this.hits.get(index);
  }

  /**
   * Returns the index of a cached image, or -1.
   * @param {string | null} id
   */
  indexOf(id) {
    return [...this.hits].find(([, hit]) => hit?.id === id)?.[0] ?? -1;
  }

  /**
   * Returns the index of any image, or -1 if the timeline does not have it.
   * @param {string} id
   */
  async find(id) {
    if (this.indexOf(id) >= 0) return this.indexOf(id);
    const filter = { all_of: [this.filter, `id = ${quoteString(id, "'")}`] };
    const [image] = (await listImagesWithPost(this.collection, { filter, page_size: 1 })).images;
    if (!image) return -1;

    // The image is among those with the same time, which follow all later ones.
    const { time } = /** @type {{ time?: string }} */ (image.attributes.taken ?? image.file_attributes.taken ?? {});
    const later = { filter: { all_of: [this.filter, `taken > ${time}`] } };
    const first = time
      ? (await countImages(this.collection, later, { linearizable: true })).image_count
      : this.datedCount;
    for (let index = first; index < Math.min(this.count, first + MAX_SCANNED_IMAGES); index += 1) {
      if ((await this.loadHitAt(index))?.id === id) return index;
    }
    return -1;
  }

  /**
   * Returns the index that corresponds to `previousIndex` in an earlier source for the same filter: that of the same
   * image if it is still nearby, or else the same position in its month.
   * @param {TimelineSource} previous
   * @param {number} previousIndex
   */
  async findSamePlace(previous, previousIndex) {
    const previousMonth = previous.months.find(({ index, count }) => previousIndex < index + count);
    const month = previousMonth && this.months.find(({ from }) => from <= previousMonth.from);
    const offset = previousIndex - (previousMonth?.index ?? previous.datedCount);
    const estimate = Math.min(this.count - 1, (month?.index ?? this.datedCount) + offset);
    await this.loadHitAt(estimate);
    const index = this.indexOf(previous.hits.get(previousIndex)?.id ?? null);
    return index < 0 ? estimate : index;
  }

  /** @param {number} index */
  async #loadToward(index) {
    const span = index < this.datedCount ? nonNull(this.spans.findLast((item) => item.index <= index)) : null;
    /** @type {Cursor} */
    let start = span ? { index: span.index, before: span.to } : { index: this.datedCount, before: null };
    for (const cursor of this.cursors.values()) {
      if (cursor.index <= index && cursor.index > start.index) start = cursor;
    }

    // If the image is several pages away, split its span to get a closer starting point. Spans of one second cannot be
    // split, and are paged through instead.
    if (span && index - start.index >= 2 * PAGE_SIZE && span.to - span.from > SECOND_MS) return this.#split(span);

    // If an uncached span begins at a slightly lower index, start there. When the user scrolls up, one page then covers
    // several months that have few images.
    const earlier =
      span &&
      this.spans.find(
        (item) => item.index > index - PAGE_SIZE / 2 && item.index < start.index && !this.hits.has(item.index),
      );
    return this.#loadPage(earlier ? { index: earlier.index, before: earlier.to } : start, index);
  }

  /**
   * @param {number} from
   * @param {number} to
   */
  #rangeFilter(from, to) {
    return { all_of: [this.filter, `taken >= ${toIsoString(from)} and ${takenBeforeFilter(to)}`] };
  }

  /**
   * Splits a span into days, or into halves if it is no longer than a day.
   * @param {Span} span
   */
  async #split(span) {
    const { from, to, count, index } = span;
    const middle = from + Math.ceil((to - from) / (2 * SECOND_MS)) * SECOND_MS;
    let parts =
      to - from > DAY_MS ? (await fetchDateHistogram(this.collection, this.#rangeFilter(from, to), 'day')).periods : [];
    if (to - from <= DAY_MS) {
      const laterCount = (
        await countImages(this.collection, { filter: this.#rangeFilter(middle, to) }, { linearizable: true })
      ).image_count;
      parts = [
        { from: middle, to, count: laterCount },
        { from, to: middle, count: count - laterCount },
      ];
    }

    // Images may have been added since the span was counted. Drop the parts that start beyond the span's index range,
    // so that the other spans keep their indexes.
    const spans = toSpans(parts, index).filter((part) => part.index < index + count);
    // If no parts remain, keep the span but give it a duration of zero, so that it is not split again.
    this.spans.splice(this.spans.indexOf(span), 1, ...(spans.length ? spans : [{ ...span, from: to }]));
  }

  /**
   * @param {Cursor} start
   * @param {number} targetIndex
   */
  async #loadPage({ index, before, token }, targetIndex) {
    // All dated images were taken before the end of the newest month, so negating that condition selects the undated.
    const dateFilter = before === null ? `not ${takenBeforeFilter(this.months[0].to)}` : takenBeforeFilter(before);
    const order = before === null ? {} : { order_by: '-taken' };
    const page = await listImagesWithPost(this.collection, {
      filter: { all_of: [this.filter, dateFilter] },
      ...order,
      page_size: PAGE_SIZE,
      page_token: token,
    });

    const end = before === null ? this.count : this.datedCount;
    const next = Math.min(end, index + page.images.length);
    for (let i = index; i < next; i += 1) this.hits.set(i, toHit(page.images[i - index]));
    if (!page.next_page_token) {
      // The listing has ended. Any indexes that remain belong to images that were deleted after counting.
      for (let i = Math.max(next, targetIndex - PAGE_SIZE); i < Math.min(end, targetIndex + PAGE_SIZE); i += 1) {
        this.hits.set(i, null);
      }
    } else if (next === index) {
      // This page was empty, but more pages follow.
      await this.#loadPage({ index, before, token: page.next_page_token }, targetIndex);
    } else if (next < end) {
      this.cursors.set(next, { index: next, before, token: page.next_page_token });
    }
    if (before === null) this.seekableCount = Math.max(this.seekableCount, next);
    for (const i of this.hits.keys()) {
      if (Math.abs(i - targetIndex) > CACHE_RADIUS) this.hits.delete(i);
    }
  }
}
