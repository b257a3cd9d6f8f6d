// A paginated list of the duplicate groups of one kind, and the requests that resolve them.
//
// Kinds include identical files and crops. A group is resolved once the user has decided to keep or hide each
// duplicate.
import { collectionPath, fetchJson, jsonPost, MAX_IDS_PER_REQUEST, queryString, write } from './api.js';
import { isUnresolved } from './duplicate_group.js';

const PAGE_SIZE = 200;
/** A decision about a video or document changes all of its frames or pages, so a request names only a few. */
const MAX_FILES_PER_DECISION = 10;
const DECISION_TIMEOUT_MS = 120000;

/**
 * @param {string} collection
 * @param {Params} options
 * @param {AbortSignal} [signal]
 * @returns {Promise<Rest.Duplicates>}
 */
export const fetchDuplicates = (collection, options, signal) =>
  fetchJson(collectionPath(collection, `/duplicates?${queryString(options)}`), { cache: 'no-store', signal });

/**
 * Yields the groups that have a duplicate of this kind, page by page. Without a kind, it omits similar shots.
 * @param {string} collection
 * @param {Rest.DuplicateKind | undefined} kind
 * @param {AbortSignal} [signal]
 */
export async function* groupPages(collection, kind, signal) {
  let token = '';
  do {
    const options = { ...(kind && { kind }), page_size: PAGE_SIZE, page_token: token };
    const page = await fetchDuplicates(collection, options, signal);
    yield page.groups;
    token = page.next_page_token;
  } while (token);
}

/**
 * @param {string} collection
 * @param {UserDecision} decision
 */
export const decide = (collection, decision) =>
  write(collectionPath(collection, '/duplicates/decisions'), jsonPost(decision, { timeoutMs: DECISION_TIMEOUT_MS }));

/**
 * Splits images into the IDs of one decision each.
 * @param {Rest.Duplicate[]} images
 */
export function* decisionBatches(images) {
  const files = images.filter((image) => image.file_id);
  const photos = images.filter((image) => !image.file_id);
  while (files.length) yield files.splice(0, MAX_FILES_PER_DECISION).map(({ id }) => id);
  while (photos.length) yield photos.splice(0, MAX_IDS_PER_REQUEST).map(({ id }) => id);
}

/**
 * Returns the message for a failed action. `action` is a verb phrase, such as "hide images".
 * @param {CaughtError} error
 * @param {string} action
 */
export const describeError = ({ status, message }, action) =>
  status === 403 ? `Your API key needs write permission to ${action}. Nothing was changed.` : message;

/** The groups as they were at one time. After a change, a new list takes its place. */
export class DuplicateGroupList {
  /** @type {DuplicateGroup[]} */
  groups = [];
  hasMore = true;
  /** @type {Maybe<Promise<void>>} */
  #pendingPage;
  #pageToken = '';

  /**
   * The groups in `pinnedIds` are listed even if they are resolved, so that the user can go back to them.
   * @param {{
   *   collection: string,
   *   kind: Rest.DuplicateKind,
   *   counts: Rest.KindCount[],
   *   unresolvedOnly: boolean,
   *   pinnedIds: Set<string>,
   * }} query
   */
  constructor({ collection, kind, counts, unresolvedOnly, pinnedIds }) {
    this.counts = counts;
    this.collection = collection;
    this.kind = kind;
    this.unresolvedOnly = unresolvedOnly;
    this.pinnedIds = pinnedIds;
  }

  /**
   * Returns the group at `index`, loading pages as needed, or undefined past the end.
   * @param {number} index
   * @param {AbortSignal} [signal]
   * @returns {Promise<DuplicateGroup | undefined>}
   */
  async get(index, signal) {
    while (index >= this.groups.length && this.hasMore) {
      this.#pendingPage ??= this.#loadPage(signal).finally(() => {
        this.#pendingPage = null;
      });
      await this.#pendingPage;
    }
    return this.groups[index];
  }

  /**
   * Returns the index of the first group with one of these IDs, or the end of the list.
   * @param {string[]} groupIds
   * @param {AbortSignal} [signal]
   */
  async find(groupIds, signal) {
    const wantedIds = new Set(groupIds);
    for (let index = 0; ; index += 1) {
      const group = await this.get(index, signal);
      if (!group || wantedIds.has(group.group_id)) return index;
    }
  }

  /** @param {AbortSignal} [signal] */
  async #loadPage(signal) {
    const { collection, kind, unresolvedOnly, pinnedIds } = this;
    const page = await fetchDuplicates(collection, { kind, page_size: PAGE_SIZE, page_token: this.#pageToken }, signal);
    /** @param {DuplicateGroup} group */
    const isListed = (group) => !unresolvedOnly || pinnedIds.has(group.group_id) || isUnresolved(group, kind);

    this.groups.push(...page.groups.filter(isListed));
    this.#pageToken = page.next_page_token;
    this.hasMore = Boolean(this.#pageToken);
  }
}
