// The prompt to add the computed field that a view needs, such as the map's coordinates, and the progress of the job
// that backfills it.
import { collectionPath, fetchJson, getCollection, jsonPost, listJobs } from './api.js';
import { describeProgress, hasEnded, updateProgressBar } from './jobs.js';
import { cliCommand } from './panel.js';
import { copyToClipboard, el, nonNull, setText } from './ui.js';

/**
 * The field's source, and the texts of the prompt. If the field has settings, the user enters them in `controls`.
 * `getSettings` returns them as properties of the field, and `getFlags` as command-line flags.
 * @typedef {{
 *   source: string,
 *   title: string,
 *   lead: string,
 *   buttonText: string,
 *   pendingText: string,
 *   progressText: string,
 *   controls?: HTMLElement,
 *   getSettings?(): object,
 *   getFlags?(): string,
 * }} FieldDescription
 */

const POLL_INTERVAL_MS = 1500;
const IDLE_POLL_INTERVAL_MS = 15000;
/** The gRPC timeout for adding the field. Computing the layout of a map can take a minute. */
const CREATE_TIMEOUT = '300S';

export class FieldSetup {
  /** @type {Maybe<string>} */
  collection = null;
  progressText = el('span');
  progressBar = el('progress');
  command = el('code');
  status = el('p', { role: 'status' });
  /** Incremented to invalidate asynchronous work that is still in progress. */
  generation = 0;

  /**
   * `onFieldStatus` is called after each poll, with the field (if any) and the number of images processed so far.
   * @param {FieldDescription} description
   * @param {{
   *   onFieldStatus(field: Rest.Field | undefined, doneCount: number, isRunning: boolean): void,
   *   onError(error: CaughtError): void,
   * }} listener
   */
  constructor(description, listener) {
    const { source, title, lead, buttonText, controls } = description;
    this.description = description;
    this.listener = listener;
    this.progress = el('p', { id: `${source}-job`, className: 'field-progress', hidden: true });
    this.progress.append(this.progressText, this.progressBar);
    this.button = el('button', { className: 'primary', id: `${source}-create`, type: 'submit' }, buttonText);

    const form = el('form', { className: 'actions' }, controls, this.button, this.status);
    form.oninput = () => this.updateCommand();
    form.onsubmit = (event) => {
      event.preventDefault();
      this.#addField();
    };

    this.prompt = el(
      'section',
      { id: `${source}-setup`, className: 'field-setup', hidden: true },
      el('h1', {}, title),
      el('p', { className: 'lead' }, lead),
      form,
      el('p', {}, 'Or in a terminal:'),
      el(
        'p',
        { className: 'command' },
        this.command,
        el('button', { className: 'plain', onclick: () => copyToClipboard(this.command.textContent) }, 'Copy'),
      ),
    );
  }

  /**
   * Starts polling the status of a collection's field. Pass null to stop.
   * @param {Maybe<string>} collection
   * @param {string} [fieldName] The field to prefer if several have the same source.
   */
  track(collection, fieldName) {
    this.collection = collection;
    this.fieldName = fieldName;
    this.prompt.hidden = true;
    this.updateCommand();
    setText(this.status, '');
    this.#poll();
  }

  updateCommand() {
    const { source, getFlags } = this.description;
    setText(this.command, cliCommand('collection add-field -c', this.collection, source, getFlags?.()));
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

      const candidates = fields.filter(({ source }) => source === this.description.source);
      const field = candidates.find(({ name }) => name === this.fieldName) ?? candidates.at(0);
      const job = jobs.find((item) => field && item.field === field.name);
      // A job in the state `waiting` has processed all current images, and is idle until more are added.
      const isActive = Boolean(job && !hasEnded(job) && job.state !== 'waiting');
      this.prompt.hidden = Boolean(field);
      this.progress.hidden = !isActive;
      if (job) {
        setText(
          this.progressText,
          `${this.description.progressText}: ${[...describeProgress(job), job.last_error].filter(Boolean).join(', ')}`,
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

  async #addField() {
    const { collection, button, description } = this;
    if (button.ariaDisabled) return;

    // Use `aria-disabled`, because a disabled button would lose the focus.
    button.ariaDisabled = 'true';
    setText(this.status, description.pendingText);
    const options = jsonPost({ field: { source: description.source, ...description.getSettings?.() } });
    const errorMessage = await fetchJson(collectionPath(nonNull(collection), '/fields'), {
      ...options,
      headers: { ...options.headers, 'grpc-timeout': CREATE_TIMEOUT },
    }).then(
      () => '',
      ({ status, namespace, message }) =>
        status === 403 && !namespace ? 'Your API key needs admin permission to do this.' : message,
    );

    button.ariaDisabled = null;
    if (collection !== this.collection) return;
    setText(this.status, errorMessage);
    this.#poll();
  }
}
