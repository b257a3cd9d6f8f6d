// Polls the current collection, and shows what `omma serve FOLDER` is doing for it, such as indexing files.
import { collectionPath, fetchJson } from './api.js';
import { el, formatMegabytes, formatNumber, pluralize } from './ui.js';

const POLL_INTERVAL_MS = 1500;
const IDLE_POLL_INTERVAL_MS = 10000;
const REQUEST_TIMEOUT_MS = 10000;
/** Delays the first request, so that it does not compete with the first thumbnails. */
const INITIAL_DELAY_MS = 500;

const TITLES = {
  indexing: 'Indexing',
  downloading_model: 'Downloading a better model',
  loading_model: 'Loading the new model',
  backfilling: 'Applying the new model',
};

/** @param {Rest.Activity} activity */
function describeProgress({ kind, done, total }) {
  if (kind === 'loading_model' || !(done || total)) return '';
  if (kind === 'downloading_model') return formatMegabytes(done) + (total ? ` of ${formatMegabytes(total)}` : '');
  const unit = kind === 'indexing' ? 'file' : 'image';
  return total ? `${formatNumber(done)} of ${pluralize(total, unit)}` : pluralize(done, unit);
}

/** @param {Rest.Activity} activity */
function renderActivity(activity) {
  const { kind, done, total } = activity;
  return el(
    'p',
    { 'data-kind': kind },
    el('b', {}, TITLES[kind]),
    ' ',
    el('span', {}, describeProgress(activity)),
    total > 0 && el('progress', { max: total, value: done, ariaLabel: TITLES[kind] }),
  );
}

export class ActivityBanner {
  /** @type {Maybe<string>} */
  collection = null;
  /** @type {Rest.Activity[]} */
  activities = [];

  /**
   * @param {HTMLElement} root
   * @param {(collectionInfo: Rest.Collection) => void} onUpdate Called after each successful poll.
   */
  constructor(root, onUpdate) {
    this.root = root;
    this.onUpdate = onUpdate;
    document.addEventListener('visibilitychange', () => this.#poll());
  }

  /** @param {Maybe<string>} collection */
  track(collection) {
    if (collection === this.collection) return;
    this.collection = collection;
    this.#show([]);
    this.#schedulePoll(INITIAL_DELAY_MS);
  }

  /** @param {number} delayMs */
  #schedulePoll(delayMs) {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.#poll(), delayMs);
  }

  async #poll() {
    const { collection } = this;
    if (!collection || document.hidden) return;
    /** @type {Promise<Rest.Activities>} */
    const request = fetchJson(collectionPath(collection, '/activities'), {
      noKeyPrompt: true,
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
    });
    const response = await request.catch(() => null);
    if (collection !== this.collection) return;

    // One activity often follows another, so poll once more at the short interval after the last one has ended.
    const wasActive = this.activities.length > 0;
    this.#show(response?.activities ?? []);
    const expectsChanges = wasActive || this.activities.length > 0 || response?.collection.image_count === 0;
    this.#schedulePoll(expectsChanges ? POLL_INTERVAL_MS : IDLE_POLL_INTERVAL_MS);
    if (response) this.onUpdate(response.collection);
  }

  /** @param {Rest.Activity[]} activities */
  #show(activities) {
    this.activities = activities;
    this.root.replaceChildren(...activities.map(renderActivity));
  }
}
