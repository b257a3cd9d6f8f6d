// The prompt to add the computed field that a view needs, such as the map's coordinates, and the progress of the job
// that backfills it.
import { collectionPath, jsonPost, write } from './api.js';
import { catalog } from './catalog.js';
import { resumeBackfill } from './job_actions.js';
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

/** Computing the layout of a map can take a minute. */
const CREATE_TIMEOUT_MS = 300000;

export class FieldSetup {
  /** @type {Maybe<string>} */
  collection = null;
  progressText = el('span');
  progressBar = el('progress');
  resumeButton = el('button', { className: 'plain' }, 'Resume');
  command = el('code');
  status = el('p', { role: 'status' });

  /**
   * `onFieldStatus` is called after each poll, with the field (if any) and the number of images processed so far.
   * @param {FieldDescription} description
   * @param {{ onFieldStatus(field: Rest.Field | undefined, doneCount: number, isRunning: boolean): void }} listener
   */
  constructor(description, listener) {
    const { source, title, lead, buttonText, controls } = description;
    this.description = description;
    this.listener = listener;
    catalog.subscribe(() => this.#update());
    this.progress = el('p', { id: `${source}-job`, className: 'field-progress', hidden: true });
    this.progress.append(this.progressText, ' ', this.resumeButton, this.progressBar);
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
   * Follows the status of a field of the open collection. Pass null to stop.
   * @param {Maybe<string>} collection
   * @param {string} [fieldName] The field to prefer if several have the same source.
   */
  track(collection, fieldName) {
    this.collection = collection;
    this.fieldName = fieldName;
    this.prompt.hidden = true;
    this.updateCommand();
    setText(this.status, '');
    queueMicrotask(() => this.#update());
    if (collection) catalog.refresh();
  }

  updateCommand() {
    const { source, getFlags } = this.description;
    setText(this.command, cliCommand('collection add-field -c', this.collection, source, getFlags?.()));
  }

  #update() {
    const { name, info, jobs } = catalog;
    if (name !== this.collection || !info || !jobs) return;

    const candidates = info.fields.filter(({ source }) => source === this.description.source);
    const field = candidates.find(({ name }) => name === this.fieldName) ?? candidates.at(0);
    const job = jobs.find((item) => field && item.field === field.name);
    // A job in the state `waiting` has processed all current images, and is idle until more are added.
    const isActive = Boolean(job && !hasEnded(job) && job.state !== 'waiting');
    this.prompt.hidden = Boolean(field);
    // A background field needs its job for new images. The server forgets old jobs.
    const isStopped = job ? job.state === 'cancelled' : Boolean(field?.background);
    this.progress.hidden = !isActive && !isStopped;
    this.resumeButton.hidden = !isStopped;
    if (field && isStopped) {
      setText(this.progressText, `${this.description.progressText} was canceled, so some images may be missing.`);
      this.progressBar.hidden = true;
      this.resumeButton.onclick = () => resumeBackfill(info.name, field.name);
    } else if (job) {
      setText(
        this.progressText,
        `${this.description.progressText}: ${[...describeProgress(job), job.last_error].filter(Boolean).join(', ')}`,
      );
      updateProgressBar(this.progressBar, job);
    }
    this.listener.onFieldStatus(field, job?.done_count ?? 0, isActive);
  }

  async #addField() {
    const { collection, button, description } = this;
    if (button.ariaDisabled) return;

    // Use `aria-disabled`, because a disabled button would lose the focus.
    button.ariaDisabled = 'true';
    setText(this.status, description.pendingText);
    const field = { source: description.source, ...description.getSettings?.() };
    const options = jsonPost({ field }, { timeoutMs: CREATE_TIMEOUT_MS });
    const errorMessage = await write(collectionPath(nonNull(collection), '/fields'), options).then(
      () => '',
      ({ message }) => message,
    );

    button.ariaDisabled = null;
    if (collection === this.collection) setText(this.status, errorMessage);
  }
}
