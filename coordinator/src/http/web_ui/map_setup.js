// The prompt to create a map, and the progress of the job that places images on it.
//
// The map is a 2D projection of a collection's embeddings. Its coordinates are stored in a computed field, the map
// field.
import { collectionPath, fetchJson, getCollection, jsonPost, listJobs } from './api.js';
import { describeProgress, hasEnded, updateProgressBar } from './jobs.js';
import { copyToClipboard, el, nonNull, setText } from './ui.js';

const POLL_INTERVAL_MS = 1500;
const IDLE_POLL_INTERVAL_MS = 15000;
/** The gRPC timeout for adding the map field. Computing the initial layout can take a minute. */
const CREATE_TIMEOUT = '300S';

export class MapSetup {
  /** @type {Maybe<string>} */
  collection = null;
  progressText = el('span');
  progressBar = el('progress');
  progress = el('p', { id: 'map-job', hidden: true }, this.progressText, this.progressBar);
  command = el('code');
  status = el('p', { role: 'status' });
  button = el('button', { className: 'primary', id: 'map-create', onclick: () => this.#createMap() }, 'Create map');

  prompt = el(
    'section',
    { id: 'map-setup', hidden: true },
    el('h1', {}, 'Explore your whole collection'),
    el(
      'p',
      { className: 'lead' },
      'A map arranges similar images into labeled clusters. Once you create it, new images are added automatically.',
    ),
    el('div', { className: 'actions' }, this.button, this.status),
    el('p', {}, 'Or in a terminal:'),
    el(
      'p',
      { className: 'command' },
      this.command,
      el('button', { className: 'plain', onclick: () => copyToClipboard(this.command.textContent) }, 'Copy'),
    ),
  );

  /** Incremented to invalidate asynchronous work that is still in progress. */
  generation = 0;

  /**
   * `onFieldStatus` is called after each poll, with the map field (if any) and the number of images placed so far.
   * @param {{
   *   onFieldStatus(field: Rest.Field | undefined, placedCount: number, isRunning: boolean): void,
   *   onError(error: CaughtError): void,
   * }} listener
   */
  constructor(listener) {
    this.listener = listener;
  }

  /**
   * Starts polling a collection's map status. Pass null to stop.
   * @param {Maybe<string>} collection
   */
  track(collection) {
    this.collection = collection;
    this.prompt.hidden = true;
    setText(this.command, `omma collection add-field ${collection} map`);
    setText(this.status, '');
    this.#poll();
  }

  async #poll() {
    const generation = ++this.generation;
    const { collection } = this;
    clearTimeout(this.timer);
    if (!collection) return;

    try {
      const [{ fields }, jobs] = await Promise.all([
        getCollection(collection, {}),
        listJobs(collection, { noKeyPrompt: true }).catch(() => []),
      ]);
      if (generation !== this.generation) return;

      const field = fields.find(({ source }) => source === 'map');
      const job = jobs.find((item) => field && item.field === field.name);
      // A job in the state `waiting` has placed all current images, and is idle until more are added.
      const isActive = Boolean(job && !hasEnded(job) && job.state !== 'waiting');
      this.prompt.hidden = Boolean(field);
      this.progress.hidden = !isActive;
      if (job) {
        setText(
          this.progressText,
          `Adding images: ${[...describeProgress(job), job.last_error].filter(Boolean).join(', ')}`,
        );
        updateProgressBar(this.progressBar, job);
      }

      this.timer = setTimeout(() => this.#poll(), isActive ? POLL_INTERVAL_MS : IDLE_POLL_INTERVAL_MS);
      this.listener.onFieldStatus(field, job?.done_count ?? 0, isActive);
    } catch (error) {
      if (generation !== this.generation) return;
      this.timer = setTimeout(() => this.#poll(), IDLE_POLL_INTERVAL_MS);
      this.listener.onError(/** @type {CaughtError} */ (error));
    }
  }

  async #createMap() {
    const { collection, button } = this;
    if (button.ariaDisabled) return;

    // Use `aria-disabled`, because a disabled button would lose the focus.
    button.ariaDisabled = 'true';
    setText(this.status, 'Creating the map. This may take a minute.');
    const options = jsonPost({ field: { source: 'map' } });
    const errorMessage = await fetchJson(collectionPath(nonNull(collection), '/fields'), {
      ...options,
      headers: { ...options.headers, 'grpc-timeout': CREATE_TIMEOUT },
    }).then(
      () => '',
      ({ status, message }) => (status === 403 ? 'Your API key needs admin permission to create a map.' : message),
    );

    button.ariaDisabled = null;
    if (collection !== this.collection) return;
    setText(this.status, errorMessage);
    this.#poll();
  }
}
