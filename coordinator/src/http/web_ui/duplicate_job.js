// The button that starts the search for duplicates, and the progress of that job.
import { at, jobs, json, posted } from './api.js';
import { fill, hasEnded, notCompared, phrases } from './jobs.js';
import { el, say, sure, write } from './ui.js';
import { rejection } from './duplicate_list.js';

const EVERY = 700;

/** What the groups lack after a job that no longer runs.
 * @param {Maybe<Rest.Job>} job */
function shortfall(job) {
  if (job?.state === 'failed') return `The search for duplicates has failed: ${job.last_error}`;
  return job?.skipped_count ? `${notCompared(job)}, so copies may be missing.` : '';
}

export class Finder {
  /** @type {Maybe<string>} */ collection = null;
  /** @type {Maybe<Rest.Job>} */ job = null;
  words = el('span');
  bar = el('progress', { hidden: true });

  /** `ended()` is called when a job has ended, `tell(message)` when it cannot be started.
   * @param {{ ended(): void, tell(message: string): void }} actions */
  constructor({ ended, tell }) {
    this.ended = ended;
    this.tell = tell;
    this.button = el('button', { id: 'find', onclick: () => this.start() });
    this.root = el('div', { className: 'finder' }, this.button, this.words, this.bar);
  }

  get isRunning() {
    return this.job ? !hasEnded(this.job) && this.job.state !== 'failed' : false;
  }

  /** Follows the newest job of a collection; null for none.
   * @param {Maybe<string>} collection */
  async follow(collection) {
    clearTimeout(this.timer);
    Object.assign(this, { collection, job: null });
    const all = collection ? await jobs(collection, { quiet: true }).catch(() => []) : [];
    if (collection === this.collection) this.#show(all.find(({ kind }) => kind === 'find_duplicates'));
  }

  async start() {
    const { collection } = this;
    if (this.isRunning) return;
    this.tell('');
    try {
      /** @type {Rest.Job} */
      const job = await json(at(sure(collection), '/duplicates'), posted({}));
      if (collection !== this.collection) return;
      say('Looking for duplicates.');
      this.#show(job);
      if (!this.isRunning) this.ended();
    } catch (error) {
      this.tell(rejection(/** @type {Problem} */ (error), 'look for duplicates'));
    }
  }

  /** `isFirst`: whether the button is all that the user can do.
   * @param {boolean} isFirst */
  invite(isFirst) {
    this.button.className = isFirst ? 'main' : 'plain';
    write(this.button, this.isRunning ? 'Looking' : isFirst && this.job?.state !== 'done' ? 'Find duplicates' : 'Look again');
    // A disabled button would lose the focus.
    this.button.ariaDisabled = `${this.isRunning}`;
  }

  /** @param {Maybe<Rest.Job>} job */
  #show(job) {
    clearTimeout(this.timer);
    this.job = job;
    this.invite(this.button.className === 'main');
    write(this.words, job && this.isRunning ? [...phrases(job), job.last_error].filter(Boolean).join(', ') : shortfall(job));
    if (job) fill(this.bar, job);
    this.bar.hidden = !this.isRunning;
    if (job && this.isRunning) this.timer = setTimeout(() => this.#ask(job), EVERY);
  }

  /** @param {Rest.Job} before */
  async #ask(before) {
    const job = await /** @type {Promise<Rest.Job>} */ (json(`v1/jobs/${before.job_id}`, { quiet: true })).catch(({ passing }) => (passing ? before : null));
    if (before !== this.job) return;
    this.#show(job);
    if (!this.isRunning) this.ended();
  }
}
