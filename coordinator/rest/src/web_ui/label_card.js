// Shows an image beside its current label and the suggested one.
import { primaryLabel } from './label_queue.js';
import { fetchOriginal } from './originals.js';
import { getThumbnail } from './thumbnails.js';
import { el, formatValue } from './ui.js';

/** @import { LabelIssue } from './label_queue.js' */

/** @param {Rest.Value} value */
export const formatLabel = (value) => formatValue(primaryLabel(value));

/**
 * Loads an image's thumbnail. If the server has the original, it replaces the thumbnail later. Returns `shown` if that
 * is the same image with the same content.
 * @param {string} collection
 * @param {string} id
 * @param {ChildNode | null} shown
 */
export async function loadImage(collection, id, shown) {
  const thumbnail = getThumbnail(collection, id);
  await thumbnail.ready;
  const content = `${id} ${thumbnail.content}`;
  if (shown instanceof HTMLElement && shown.dataset.content === content) return shown;

  const src = thumbnail.image.src || null;
  const image = el('img', { referrerPolicy: 'no-referrer', src, alt: id, 'data-content': content });
  fetchOriginal(collection, id, thumbnail.aspectRatio ?? 1).then(
    (url) => {
      if (url) image.src = url;
    },
    () => {},
  );
  return image;
}

/**
 * @param {string} title
 * @param {Rest.Value} label
 * @param {{ isRejected: boolean }} options
 */
const renderLabel = (title, label, { isRejected }) =>
  el('p', {}, el('small', {}, title), el(isRejected ? 's' : 'b', {}, formatLabel(label)));

/** @param {LabelIssue} issue */
export const renderComparison = ({ id, label, suggestion, score, decision }) => [
  el('p', { className: 'label-source' }, `Score ${score.toFixed(2)} · ${id}`),
  el(
    'div',
    { className: 'label-comparison' },
    renderLabel(decision === 'keep' ? 'Kept' : 'Label', label, { isRejected: decision === 'accept' }),
    el('span', { 'aria-hidden': true }, '→'),
    renderLabel(decision === 'accept' ? 'Accepted' : 'Suggestion', suggestion, { isRejected: decision === 'keep' }),
  ),
];
