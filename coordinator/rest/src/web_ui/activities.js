// Shows what `omma serve FOLDER` is doing for the open collection, such as indexing files.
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

/**
 * @param {HTMLElement} root
 * @param {Rest.Activity[]} activities
 */
export const showActivities = (root, activities) => root.replaceChildren(...activities.map(renderActivity));
