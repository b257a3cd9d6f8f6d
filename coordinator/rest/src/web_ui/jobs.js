// Job progress: a banner for the current collection, and a list with controls for the cluster view.
//
// A backfill job computes a new field for existing images. A job in the state `waiting` has caught up, and waits for
// new images.
import { changeJob } from './job_actions.js';
import { $, el, formatDuration, formatNumber, pluralize, setText, showToast } from './ui.js';

const MAX_ENDED_JOBS = 3;

/** @param {Rest.Job} job */
export const hasEnded = ({ state }) => ['done', 'cancelled'].includes(state);

/**
 * Whether a job's progress is worth showing: it has work left, or has skipped images that need attention.
 * @param {Rest.Job} job
 */
const isActive = (job) => !hasEnded(job) && (job.state !== 'waiting' || job.skipped_count > 0);

/**
 * Returns a job's total number of images. `done_count` includes skipped images, except in backfill jobs.
 * @param {Rest.Job} job
 */
const totalImages = (job) => job.done_count + job.remaining_count + (job.kind === 'backfill' ? job.skipped_count : 0);

/** @param {Rest.Job} job */
function jobTitle({ field, kind }) {
  // A field named `NAME-regions` holds the embeddings of parts of images, which are called regions.
  if (kind === 'backfill') return `Adding ${field?.replace(/(.+)-regions$/, 'regions for $1')}`;
  if (kind === 'find_duplicates') return 'Finding duplicates';
  return kind === 'update_matching' ? 'Updating attributes' : 'Deleting by filter';
}

/** @param {Rest.Job} job */
export function describeSkipped({ kind, skipped_count: skipped }) {
  const images = pluralize(skipped, 'image');
  if (kind === 'find_duplicates') return `${images} could not be compared`;
  if (kind === 'backfill') return `${images} without a thumbnail must be indexed again`;
  return `${images} exceeded the attribute limits`;
}

/**
 * Returns a job's last error. Timeouts of a running job need no action, so they are reported as a slowdown.
 * @param {Rest.Job} job
 */
const describeJobError = ({ state, last_error: error }) =>
  state === 'running' && /deadline|overloaded/i.test(error) ? 'slowed down because the server is busy' : error;

/**
 * Describes a job's progress as a list of phrases.
 * @param {Rest.Job} job
 */
export function describeProgress(job) {
  const { state, done_count: done, skipped_count: skipped, time_left: secondsLeft = 0 } = job;
  if (state === 'queued') return ['queued behind an earlier job'];
  if (state === 'waiting') return [skipped ? describeSkipped(job) : 'waiting for new images'];
  if (job.kind === 'find_duplicates' && state === 'running' && done && !job.remaining_count) {
    return ['grouping duplicates'];
  }

  const isRunning = state === 'running';
  const total = totalImages(job);
  /** @type {string[]} */
  const phrases = isRunning ? [] : [state];
  if (hasEnded(job)) phrases.push(pluralize(done, 'image'));
  else if (total && (done || !isRunning)) phrases.push(`${formatNumber(done)} of ${pluralize(total, 'image')}`);
  else if (isRunning) phrases.push(total ? `starting on ${pluralize(total, 'image')}` : 'starting');
  if (isRunning && secondsLeft > 0) phrases.push(`${formatDuration(secondsLeft)} left`);
  if (state !== 'cancelled' && skipped > 0) phrases.push(describeSkipped(job));

  // Prevent line breaks between a number and its unit.
  return phrases.map((phrase) => phrase.replace(/(\d) /g, '$1\u00a0'));
}

/**
 * @param {HTMLProgressElement} bar
 * @param {Rest.Job} job
 */
export function updateProgressBar(bar, job) {
  Object.assign(bar, {
    max: totalImages(job) || 1,
    value: job.done_count,
    ariaLabel: jobTitle(job),
    hidden: !isActive(job),
  });
}

/** Shows the progress of a collection's newest active job. It floats above the content to avoid layout shifts. */
export class JobBanner {
  /** @type {Map<number, string> | null} */
  previousStates = null;

  /** @param {HTMLElement} root */
  constructor(root) {
    this.root = root;
  }

  /** @param {{ jobs: Rest.Job[] | null, info?: Rest.Collection }} catalog */
  show({ jobs, info: collectionInfo }) {
    const job = jobs?.find((item) => isActive(item) && item.state !== 'queued');
    this.root.hidden = !job;
    if (job) {
      setText($('b', this.root), jobTitle(job));
      setText($('span', this.root), describeProgress(job).join(', '));
      updateProgressBar($('progress', this.root), job);
    }

    const { previousStates } = this;
    this.previousStates = jobs && new Map(jobs.map(({ job_id: id, state }) => [id, state]));
    const completedJob =
      previousStates &&
      jobs?.find(({ job_id: id, field, state }) => field && state === 'done' && previousStates.get(id) !== state);
    if (!completedJob) return;

    // `source` says what computes the field. The source `map` places each image on a 2D map of the collection.
    const { source, kind } = collectionInfo?.fields?.find(({ name }) => name === completedJob.field) ?? {};
    const isFilterable = ['number', 'keywords', 'attributes'].includes(kind ?? '');
    if (source === 'map') {
      showToast('All images are now on the map.');
    } else if (source === 'regions') {
      showToast('Regions are ready. Searches now find objects inside images.');
    } else {
      showToast(
        `${completedJob.field} is ready, and ${isFilterable ? 'can be used in filters' : 'is now the default'}.`,
      );
    }
  }
}

/**
 * Whether a job is a canceled backfill that no later job has taken over.
 * @param {Rest.Job} job
 * @param {Rest.Job[]} jobs Newest first.
 */
const isStoppedBackfill = (job, jobs) =>
  job.kind === 'backfill' &&
  job.state === 'cancelled' &&
  job === jobs.find(({ collection, field }) => collection === job.collection && field === job.field);

/** Lists the jobs of all collections. Rows are updated in place, so that their buttons keep the focus. */
export class JobList {
  /** @type {Map<number, HTMLElement>} */
  rows = new Map();
  list = el('ul', { className: 'nodes' });
  root = el('section', { className: 'jobs', hidden: true }, el('h2', {}, 'Jobs'), this.list);

  /** @param {Rest.Job[]} jobs */
  show(jobs) {
    const endedJobs = jobs.filter(hasEnded).slice(0, MAX_ENDED_JOBS);
    const visibleJobs = jobs.filter((job) => !hasEnded(job) || endedJobs.includes(job));
    this.root.hidden = !visibleJobs.length;
    this.rows = new Map(visibleJobs.map((job) => [job.job_id, this.#renderRow(job, isStoppedBackfill(job, jobs))]));

    /** @type {Element[]} */
    const rows = [...this.rows.values()];
    for (const row of [...this.list.children]) {
      if (!rows.includes(row)) row.remove();
    }
    for (const [i, row] of rows.entries()) {
      if (!row.isConnected) this.list.insertBefore(row, this.list.children[i] ?? null);
    }
  }

  /**
   * @param {Rest.Job} job
   * @param {boolean} canRestart
   */
  #renderRow(job, canRestart) {
    const row =
      this.rows.get(job.job_id) ??
      el(
        'li',
        { tabIndex: -1 },
        el('div', {}, el('b', {}, jobTitle(job)), el('span', {}, job.collection), el('small')),
        el('p', { className: 'actions' }, el('button', { className: 'plain' }), el('button', { className: 'plain' })),
        el('progress'),
      );

    const rate = job.images_per_second;
    setText(
      $('small', row),
      [
        ...describeProgress(job),
        rate && `${formatNumber(rate.toFixed(rate < 10 ? 1 : 0))} per second`,
        describeJobError(job),
      ]
        .filter(Boolean)
        .join(', '),
    );

    updateProgressBar($('progress', row), job);
    const toggleAction = ['paused', 'failed', 'cancelled'].includes(job.state) ? 'Resume' : 'Pause';
    for (const [i, action] of [toggleAction, 'Cancel'].entries()) {
      const button = row.querySelectorAll('button')[i];
      const isAvailable = !hasEnded(job) || (canRestart && action === 'Resume');
      if (!isAvailable && button === document.activeElement) row.focus();
      setText(button, action);
      button.hidden = !isAvailable;
      button.ariaLabel = `${action}: ${jobTitle(job)}, ${job.collection}`;
      button.onclick = () => changeJob(job, jobTitle(job), action.toLowerCase());
    }
    $('.actions', row).hidden = hasEnded(job) && !canRestart;
    return row;
  }
}
