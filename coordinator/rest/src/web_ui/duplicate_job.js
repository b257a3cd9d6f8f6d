// The button that starts a duplicate scan, and the scan's progress.
import { collectionPath, jsonPost, write } from './api.js';
import { catalog } from './catalog.js';
import { describeError } from './duplicate_list.js';
import { describeProgress, describeSkipped, hasEnded, updateProgressBar } from './jobs.js';
import { announce, el, setText } from './ui.js';

/**
 * Returns a warning if a scan failed or skipped images, and an empty string otherwise.
 * @param {Maybe<Rest.Job>} job
 */
function scanWarning(job) {
  if (job?.state === 'failed') return `The duplicate scan failed: ${job.last_error}`;
  return job?.skipped_count ? `${describeSkipped(job)}, so some duplicates may be missing.` : '';
}

export class DuplicateScan {
  /** @type {Maybe<Rest.Job>} */
  job = null;
  isStarting = false;
  status = el('span');
  progressBar = el('progress', { hidden: true });

  /**
   * `onChange` is called when a scan begins or ends, and `showError` if it cannot be started.
   * @param {{ onChange(): void, showError(message: string): void }} actions
   */
  constructor({ onChange, showError }) {
    this.onChange = onChange;
    this.showError = showError;
    this.button = el('button', { id: 'find', onclick: () => this.isRunning || this.start() });
    this.root = el('div', { className: 'scan' }, this.button, this.status, this.progressBar);
    catalog.subscribe(() => this.update());
  }

  get isRunning() {
    return this.isStarting || Boolean(this.job && !hasEnded(this.job) && this.job.state !== 'failed');
  }

  /** Shows the latest scan of the open collection. */
  update() {
    const latest = catalog.jobs?.find(({ kind }) => kind === 'find_duplicates');
    // The list of jobs may be older than the scan that was just started.
    const isBehind = this.job?.collection === catalog.name && this.isRunning && (latest?.job_id ?? 0) < this.job.job_id;
    if (!isBehind) this.#show(latest);
  }

  async start() {
    this.showError('');
    this.isStarting = true;
    this.#show(this.job);
    const job = await /** @type {Promise<Rest.Job>} */ (
      write(collectionPath(catalog.name ?? '', '/duplicates'), jsonPost({}))
    ).catch((error) => this.showError(describeError(error, 'scan for duplicates')));

    this.isStarting = false;
    if (job) announce('Scanning for duplicates.');
    this.#show(job || this.job);
  }

  /**
   * Updates the button's label and style. It is the primary button if the view has no other action.
   * @param {boolean} isPrimary
   */
  updateButton(isPrimary) {
    this.button.className = isPrimary ? 'primary' : 'plain';
    const idleLabel = isPrimary && this.job?.state !== 'done' ? 'Find duplicates' : 'Scan again';
    setText(this.button, this.isRunning ? 'Scanning' : idleLabel);
    // Use `aria-disabled`, because a disabled button would lose the focus.
    this.button.ariaDisabled = `${this.isRunning}`;
  }

  /** @param {Maybe<Rest.Job>} job */
  #show(job) {
    const hasChanged = job?.job_id !== this.job?.job_id || job?.state !== this.job?.state;
    this.job = job;
    this.updateButton(this.button.className === 'primary');

    const showsProgress = job && this.isRunning && !this.isStarting;
    const progress = showsProgress && [...describeProgress(job), job.last_error].filter(Boolean).join(', ');
    setText(this.status, progress || scanWarning(job));
    if (job) updateProgressBar(this.progressBar, job);
    this.progressBar.hidden = !showsProgress;
    if (hasChanged) this.onChange();
  }
}
