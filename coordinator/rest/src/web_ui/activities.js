// Polls the current collection, and shows what `omma serve FOLDER` is doing for it, such as indexing files.
import { collectionPath, fetchJson } from './api.js';
import { CollectionPoller } from './poller.js';
import { el, formatMegabytes, formatNumber, pluralize } from './ui.js';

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
  /** @type {Rest.Activity[]} */
  activities = [];

  /**
   * @param {HTMLElement} root
   * @param {(collectionInfo: Rest.Collection) => void} onUpdate Called after each successful poll.
   */
  constructor(root, onUpdate) {
    this.root = root;
    this.onUpdate = onUpdate;
    /** @type {CollectionPoller<Rest.Activities>} */
    this.poller = new CollectionPoller({
      request: (collection, options) => fetchJson(collectionPath(collection, '/activities'), options),
      onReset: () => this.#show([]),
      onResponse: (response) => this.#update(response),
    });
  }

  /** @param {Maybe<string>} collection */
  track(collection) {
    this.poller.track(collection);
  }

  /**
   * Shows a response, and returns whether more changes are expected soon.
   * @param {Rest.Activities | null} response
   */
  #update(response) {
    // One activity often follows another, so poll once more at the short interval after the last one has ended.
    const wasActive = this.activities.length > 0;
    this.#show(response?.activities ?? []);
    if (response) this.onUpdate(response.collection);
    return wasActive || this.activities.length > 0 || response?.collection.image_count === 0;
  }

  /** @param {Rest.Activity[]} activities */
  #show(activities) {
    this.activities = activities;
    this.root.replaceChildren(...activities.map(renderActivity));
  }
}
