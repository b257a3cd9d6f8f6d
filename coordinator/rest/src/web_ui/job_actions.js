// Pauses, cancels and resumes jobs, and tells the user the result.
import { collectionPath, controlJob, getCollection, jsonPost, write } from './api.js';
import { askToConfirm } from './confirm.js';
import { announce, showToast } from './ui.js';

/**
 * Starts a new job for the images that lack a field. A canceled job itself cannot be resumed, but adding its field
 * again has the same effect.
 * @param {string} collection
 * @param {string} fieldName
 */
async function restartBackfill(collection, fieldName) {
  const { fields } = await getCollection(collection, {});
  const field = fields.find(({ name }) => name === fieldName);
  if (!field) throw new Error(`The field ${fieldName} no longer exists.`);
  await write(collectionPath(collection, '/fields'), jsonPost({ field }));
}

/** @param {Error} error */
const showFailure = ({ message }) => showToast(message);

/**
 * @param {string} collection
 * @param {string} fieldName
 */
export const resumeBackfill = (collection, fieldName) =>
  restartBackfill(collection, fieldName).then(() => announce('The job has resumed.'), showFailure);

/**
 * Changes the state of a job. Asks before it cancels one.
 * @param {Rest.Job} job
 * @param {string} title
 * @param {string} action "pause", "resume" or "cancel".
 */
export async function changeJob(job, title, action) {
  if (job.state === 'cancelled') return resumeBackfill(job.collection, job.field);

  const question = {
    title: `Cancel “${title}” in ${job.collection}?`,
    text:
      job.kind === 'backfill'
        ? `No more images will get a value for ${job.field}, not even new ones, until you resume the job.`
        : 'What it has done so far stays. It cannot be resumed.',
    agree: 'Cancel the job',
    decline: 'Keep the job',
  };
  if (action === 'cancel' && !(await askToConfirm(question))) return;
  await controlJob(job.job_id, action).then(({ state }) => announce(`The job is ${state}.`), showFailure);
}
