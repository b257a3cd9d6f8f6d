// Jobs: a line about that of one collection, and a list with buttons for the view of the cluster.
import { jobs as load, steer } from './api.js';
import { $, count, el, lasting, plural, present, say, sure, write } from './ui.js';

const EVERY = 2000;
const SELDOM = 15000;
/** Delay of the first request, so that the first pictures load before it. */
const FIRST = 500;
/** Most ended jobs in the list. */
const ENDED = 3;

/** @param {Rest.Job} job */
export const hasEnded = ({ state }) => ['done', 'cancelled'].includes(state);
/** @param {Rest.Job} job */
const isUnderway = (job) => !hasEnded(job) && (job.state !== 'waiting' || job.skipped_count > 0);
/** @param {Rest.Job} job */
const total = (job) => job.done_count + job.remaining_count + (job.kind === 'backfill' ? job.skipped_count : 0);
/** @param {Rest.Job} job */
const title = ({ field, kind }) => /** @type {Record<string, string>} */ ({ backfill: `Adding ${field?.replace(/(.+)-regions$/, 'regions for $1')}`, find_duplicates: 'Finding duplicates', update_matching: 'Updating attributes' })[kind] ?? 'Deleting by filter';
/** @param {Rest.Job} job */
export const notCompared = (job) => `${plural(job.skipped_count, 'picture')} could not be compared`;

/** A job that goes on after a missed deadline has no problem that anybody could mend.
 * @param {Rest.Job} job */
const problemOf = ({ state, last_error: error }) => (state === 'running' && /deadline|overloaded/i.test(error) ? 'slowly, because the server is busy' : error);

/** How far a job is, as phrases.
 * @param {Rest.Job} job */
export function phrases(job) {
  const { state, done_count: done, skipped_count: skipped, time_left: left = 0 } = job;
  const lacking = job.kind === 'find_duplicates' ? notCompared(job) : `${plural(skipped, 'picture')} ${job.kind === 'backfill' ? 'without a thumbnail must be indexed again' : 'had no room'}`;
  if (state === 'queued') return ['queued behind an earlier job'];
  if (state === 'waiting') return [skipped ? lacking : 'follows new pictures'];
  if (job.kind === 'find_duplicates' && state === 'running' && done && !job.remaining_count) return ['forming the groups'];
  return present([
    state !== 'running' && state,
    hasEnded(job) ? plural(done, 'picture') : total(job) && (done || state !== 'running') ? `${count(done)} of ${plural(total(job), 'picture')}` : state === 'running' && `starting${total(job) ? ` on ${plural(total(job), 'picture')}` : ''}`,
    state === 'running' && left > 0 && `${lasting(left)} left`,
    state !== 'cancelled' && skipped > 0 && lacking,
  ]).map((phrase) => phrase.replace(/(\d) /g, '$1\u00a0'));
}

/** @param {HTMLProgressElement} bar @param {Rest.Job} job */
export function fill(bar, job) {
  Object.assign(bar, { max: total(job) || 1, value: job.done_count, ariaLabel: title(job), hidden: !isUnderway(job) });
}

/** The line about a collection's newest job that is underway. It lies over the page, so that no picture moves. */
export class JobLine {
  /** @type {Maybe<string>} */ collection = null;
  /** @type {Map<number, string> | null} */ before = null;

  /** `changed(collection)` is called when a job has begun or has another state. It promises that collection.
   * @param {HTMLElement} root @param {(collection: string) => Promise<Rest.Collection | undefined>} changed */
  constructor(root, changed) {
    this.root = root;
    this.changed = changed;
    document.addEventListener('visibilitychange', () => this.#ask());
  }

  /** @param {Maybe<string>} collection */
  follow(collection) {
    if (collection === this.collection) return;
    Object.assign(this, { collection, before: null });
    this.root.hidden = true;
    this.#later(FIRST);
  }

  /** @param {number} wait */
  #later(wait) {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.#ask(), wait);
  }

  async #ask() {
    const { collection } = this;
    if (!collection || document.hidden) return;
    const jobs = await load(collection, { quiet: true, signal: AbortSignal.timeout(SELDOM) }).catch(() => null);
    if (collection !== this.collection) return;
    const job = jobs?.find((one) => isUnderway(one) && one.state !== 'queued');
    this.#later(job ? EVERY : SELDOM);
    this.root.hidden = !job;
    if (job) {
      write($('b', this.root), title(job));
      write($('span', this.root), phrases(job).join(', '));
      fill($('progress', this.root), job);
    }
    if (jobs) this.#compare(jobs);
  }

  /** @param {Rest.Job[]} jobs */
  async #compare(jobs) {
    const { before } = this;
    this.before = new Map(jobs.map(({ job_id: id, state }) => [id, state]));
    const changed = before ? jobs.filter(({ job_id: id, state }) => before.get(id) !== state) : [];
    const info = changed.length ? await this.changed(sure(this.collection)) : null;
    const added = changed.find(({ field, state }) => field && state === 'done');
    if (!added) return;
    const { source, kind } = info?.fields?.find(({ name }) => name === added.field) ?? {};
    const so = ['number', 'keywords', 'attributes'].includes(kind ?? '') ? 'filters know it' : 'is the default';
    if (source === 'map') return say('All pictures are on the map now.', { shown: true });
    say(source === 'regions' ? 'All pictures have regions now: things are found inside them.' : `${added.field} has seen all pictures, and ${so} now.`, { shown: true });
  }
}

/** The jobs of all collections. Their rows stay, so that a button keeps the focus while the figures change. */
export class JobList {
  /** @type {Map<number, HTMLElement>} */ rows = new Map();
  list = el('ul', { className: 'nodes' });

  /** `changed()` is called after the user has changed a job.
   * @param {() => void} changed */
  constructor(changed) {
    this.changed = changed;
    this.root = el('section', { className: 'jobs', hidden: true }, el('h2', {}, 'Jobs'), this.list);
  }

  /** @param {Rest.Job[]} jobs */
  show(jobs) {
    const ended = jobs.filter(hasEnded).slice(0, ENDED);
    const shown = jobs.filter((job) => !hasEnded(job) || ended.includes(job));
    this.root.hidden = !shown.length;
    this.rows = new Map(shown.map((job) => [job.job_id, this.#row(job)]));
    /** @type {Element[]} */
    const rows = [...this.rows.values()];
    for (const row of [...this.list.children]) if (!rows.includes(row)) row.remove();
    for (const [i, row] of rows.entries()) if (!row.isConnected) this.list.insertBefore(row, this.list.children[i] ?? null);
  }

  /** @param {Rest.Job} job */
  #row(job) {
    const row = this.rows.get(job.job_id) ?? el('li', { tabIndex: -1 },
      el('div', {}, el('b', {}, title(job)), el('span', {}, job.collection), el('small')),
      el('p', { className: 'acts' }, el('button', { className: 'plain' }), el('button', { className: 'plain' })), el('progress'));
    const rate = job.images_per_second;
    write($('small', row), [...phrases(job), rate && `${count(rate.toFixed(rate < 10 ? 1 : 0))} a second`, problemOf(job)].filter(Boolean).join(', '));
    fill($('progress', row), job);
    if (hasEnded(job) && row.contains(document.activeElement)) row.focus();
    $('.acts', row).hidden = hasEnded(job);
    [['paused', 'failed'].includes(job.state) ? 'Resume' : 'Pause', 'Cancel'].forEach((how, i) => {
      const button = row.querySelectorAll('button')[i];
      write(button, how);
      button.ariaLabel = `${how}: ${title(job)}, ${job.collection}`;
      button.onclick = () => steer(job.job_id, how.toLowerCase())
        .then(({ state }) => say(`The job is ${state}.`), ({ message }) => say(message, { shown: true })).then(this.changed);
    });
    return row;
  }
}
