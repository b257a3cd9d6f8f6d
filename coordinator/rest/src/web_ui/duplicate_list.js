// A paginated list of the duplicate groups of one kind, and the requests that resolve them.
//
// Kinds include identical files and crops. A group is resolved once the user has decided to keep or hide each
// duplicate.
import { collectionPath, fetchJson, jsonPost, queryString } from './api.js';
import { filterByKind, isHidden, isSuggestedToHide, isUnresolved } from './duplicate_group.js';

const PAGE_SIZE = 50;
const MAX_IDS_PER_DECISION = 1000;

/**
 * @param {string} collection
 * @param {Params} options
 * @returns {Promise<Rest.Duplicates>}
 */
export const fetchDuplicates = (collection, options) =>
  fetchJson(collectionPath(collection, `/duplicates?${queryString(options)}`), { cache: 'no-store' });

/**
 * Returns the message for a failed action. `action` is a verb phrase, such as "hide images".
 * @param {CaughtError} error
 * @param {string} action
 */
export const describeError = ({ status, message }, action) =>
  status === 403 ? `Your API key needs write permission to ${action}. Nothing was changed.` : message;

export class DuplicateGroupList {
  /** @type {DuplicateGroup[]} */
  groups = [];
  /** @type {Rest.KindCount[]} */
  counts = [];
  /** @type {Maybe<Promise<void>>} */
  pendingPage;
  pageToken = '';
  hasMore = true;
  /** Set when another list replaces this one, to stop loading pages. */
  isDiscarded = false;

  /**
   * @param {string} collection
   * @param {Rest.DuplicateKind} kind
   * @param {boolean} unresolvedOnly
   */
  constructor(collection, kind, unresolvedOnly) {
    this.collection = collection;
    this.kind = kind;
    this.unresolvedOnly = unresolvedOnly;
  }

  /**
   * Returns the group at `index`, loading pages as needed, or undefined past the end.
   * @param {number} index
   * @returns {Promise<DuplicateGroup | undefined>}
   */
  async get(index) {
    while (index >= this.groups.length && this.hasMore && !this.isDiscarded) {
      this.pendingPage ??= this.#loadPage().finally(() => {
        this.pendingPage = null;
      });
      await this.pendingPage;
    }
    return this.groups[index];
  }

  async #loadPage() {
    const page = await fetchDuplicates(this.collection, {
      kind: this.kind,
      page_size: PAGE_SIZE,
      page_token: this.pageToken,
    });
    if (!this.pageToken) this.counts = page.counts;
    this.groups.push(...page.groups.filter((group) => !this.unresolvedOnly || isUnresolved(group, this.kind)));
    this.pageToken = page.next_page_token;
    this.hasMore = Boolean(this.pageToken);
  }

  /** @param {UserDecision} decision */
  decide(decision) {
    return fetchJson(collectionPath(this.collection, '/duplicates/decisions'), jsonPost(decision));
  }

  /**
   * Replaces a group's images and updates the counts.
   * @param {DuplicateGroup} group
   * @param {Rest.Duplicate[]} images
   */
  replaceImages(group, images) {
    this.#adjustCounts(group.images, -1);
    this.#adjustCounts(images, 1);
    group.images = images;
  }

  /**
   * Adds `delta` to the counts for each image.
   * @param {Rest.Duplicate[]} images
   * @param {number} delta
   */
  #adjustCounts(images, delta) {
    for (const image of images) {
      const kindCount = this.counts.find(({ kind }) => kind === image.relation?.kind);
      if (!kindCount) continue;
      kindCount.image_count += delta;
      if (isHidden(image)) kindCount.hidden_count += delta;
    }
  }

  /**
   * Hides or unhides images in batches, and calls `onProgress` after each batch.
   * @param {'hide' | 'unhide'} action
   * @param {string[]} ids
   * @param {(ids: string[]) => void} onProgress
   * @returns {Promise<undefined>}
   */
  async applyInBatches(action, ids, onProgress = () => {}) {
    for (let i = 0; i < ids.length; i += MAX_IDS_PER_DECISION) {
      const batch = ids.slice(i, i + MAX_IDS_PER_DECISION);
      await this.decide({ [action]: batch });
      onProgress(batch);
    }
  }

  /**
   * Hides all duplicates of this kind that are suggested for hiding, or unhides all hidden duplicates of this kind.
   * Stops early if `isStopped` returns true.
   * @param {'hide' | 'unhide'} action
   * @param {(ids: string[]) => void} onProgress
   * @param {() => boolean} isStopped
   */
  async applyToAll(action, onProgress, isStopped) {
    let pageToken = '';
    do {
      const page = await fetchDuplicates(this.collection, { kind: this.kind, page_size: 200, page_token: pageToken });
      const images = page.groups
        .flatMap((group) => filterByKind(group, this.kind))
        .filter(action === 'hide' ? isSuggestedToHide : isHidden);
      await this.applyInBatches(
        action,
        images.map(({ id }) => id),
        onProgress,
      );
      pageToken = page.next_page_token;
    } while (pageToken && !isStopped());
  }
}
