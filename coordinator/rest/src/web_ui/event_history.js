// Reads the latest matches of a subscription.
import { collectionPath, fetchJson, getImages, queryString } from './api.js';

const MAX_MATCHES = 120;
/** Events are read oldest first. If the backlog has this many pages, it is skipped and only new events are shown. */
const MAX_BACKLOG_PAGES = 20;
const PAGE_SIZE = 1000;

/**
 * @param {string} collection
 * @param {string} name
 */
export const subscriptionPath = (collection, name, suffix = '') =>
  collectionPath(collection, `/subscriptions/${encodeURIComponent(name)}${suffix}`);

/**
 * The server resolves an event to the image's current ID when it is read. The latest events are therefore read again
 * after each change, and only the older ones are skipped.
 */
export class EventHistory {
  /** The position of the first event that is still shown. */
  #cursor = '';
  #hasOlder = false;
  #note = '';

  /**
   * @param {string} collection
   * @param {string} name
   */
  constructor(collection, name) {
    this.collection = collection;
    this.name = name;
  }

  /**
   * Resolves to the matching images that still exist, newest first.
   * @param {AbortSignal} signal
   */
  async load(signal) {
    const events = await this.#readEvents(signal);
    const newestByImage = new Map(events.map((event) => [event.image_id, event]));
    // A change feed also has events for images that were deleted or no longer match.
    const matches = events.filter(
      (event) => newestByImage.get(event.image_id) === event && event.kind === 'matched' && !event.image_deleted,
    );

    const ids = matches.map(({ image_id: id }) => id);
    const images = await getImages(this.collection, ids, { includesThumbnails: false, signal });
    const hits = matches
      .filter(({ image_id: id }) => images.some((image) => image.id === id))
      .map(({ image_id: id, time, relevance, box }) => ({ id, time, relevance, box }));
    return { hits: hits.reverse(), hasOlder: this.#hasOlder, note: this.#note };
  }

  /** @param {AbortSignal} signal */
  async #readEvents(signal) {
    /** @type {(params: Params) => Promise<Rest.Events>} */
    const readPage = (params) =>
      fetchJson(subscriptionPath(this.collection, this.name, `/events?${queryString(params)}`), { signal });

    /** @type {Rest.Event[]} */
    const events = [];
    for (let cursor = this.#cursor, pageCount = 0; pageCount < MAX_BACKLOG_PAGES; pageCount += 1) {
      const page = await readPage({ cursor, page_size: PAGE_SIZE });
      signal.throwIfAborted();
      cursor = page.cursor;
      events.push(...page.events);
      const lastSkipped = events.splice(0, Math.max(0, events.length - MAX_MATCHES)).at(-1);
      if (lastSkipped) {
        this.#cursor = lastSkipped.cursor;
        this.#hasOlder = true;
      }
      if (page.missed) this.#note = 'Some older matches have expired and are not shown.';
      if (!page.events.length && !page.has_more) return events;
    }

    this.#cursor = (await readPage({ only_new: true })).cursor;
    this.#note = 'There are too many earlier matches. Only new ones are shown.';
    return [];
  }
}
