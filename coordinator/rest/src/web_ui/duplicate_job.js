// The button that starts a duplicate scan, and the scan's progress.
import { collectionPath, fetchJson, jsonPost, listJobs } from './api.js';
import { describeError } from './duplicate_list.js';
import { describeProgress, describeSkipped, hasEnded, updateProgressBar } from './jobs.js';
import { announce, el, nonNull, setText } from './ui.js';

const POLL_INTERVAL_MS = 700;

/**
 * Returns a warning if a scan failed or skipped images, and an empty string otherwise.
 * @param {Maybe<Rest.Job>} job
 */
function scanWarning(job) {
  if (job?.state === 'failed') return `The duplicate scan failed: ${job.last_error}`;
  return job?.skipped_count ? `${describeSkipped(job)}, so some duplicates may be missing.` : '';
}

export class DuplicateScan {
  /** @type {Maybe<string>} */
  collection = null;
  /** @type {Maybe<Rest.Job>} */
  job = null;
  status = el('span');
  progressBar = el('progress', { hidden: true });

  /**
   * `onEnd` is called when a scan ends, and `showError` if it cannot be started.
   * @param {{ onEnd(): void, showError(message: string): void }} actions
   */
  constructor({ onEnd, showError }) {
    this.onEnd = onEnd;
    this.showError = showError;
    this.button = el('button', { id: 'find', onclick: () => this.start() });
    this.root = el('div', { className: 'scan' }, this.button, this.status, this.progressBar);
  }

  get isRunning() {
    return this.job ? !hasEnded(this.job) && this.job.state !== 'failed' : false;
  }

  /**
   * Tracks the latest scan of a collection. Pass null to stop.
   * @param {Maybe<string>} collection
   */
  async track(collection) {
    clearTimeout(this.timer);
    this.collection = collection;
    this.job = null;
    const jobs = collection ? await listJobs(collection, { noKeyPrompt: true }).catch(() => []) : [];
    if (collection === this.collection) this.#show(jobs.find(({ kind }) => kind === 'find_duplicates'));
  }

  async start() {
    const { collection } = this;
    if (this.isRunning) return;
    this.showError('');
    try {
      /** @type {Rest.Job} */
      const job = await fetchJson(collectionPath(nonNull(collection), '/duplicates'), jsonPost({}));
      if (collection !== this.collection) return;
      announce('Scanning for duplicates.');
      this.#show(job);
      if (!this.isRunning) this.onEnd();
    } catch (error) {
      this.showError(describeError(/** @type {CaughtError} */ (error), 'scan for duplicates'));
    }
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
    clearTimeout(this.timer);
    this.job = job;
    this.updateButton(this.button.className === 'primary');
    setText(
      this.status,
      job && this.isRunning ? [...describeProgress(job), job.last_error].filter(Boolean).join(', ') : scanWarning(job),
    );
    if (job) updateProgressBar(this.progressBar, job);
    this.progressBar.hidden = !this.isRunning;
    if (job && this.isRunning) this.timer = setTimeout(() => this.#poll(job), POLL_INTERVAL_MS);
  }

  /** @param {Rest.Job} previous */
  async #poll(previous) {
    const job = await /** @type {Promise<Rest.Job>} */ (
      fetchJson(`v1/jobs/${previous.job_id}`, { noKeyPrompt: true })
    ).catch(({ isRetryable }) => (isRetryable ? previous : null));
    if (previous !== this.job) return;
    this.#show(job);
    if (!this.isRunning) this.onEnd();
  }
}
