// The full-screen viewer, which shows one hit next to the query image.
import { describeBox, drawBox } from './bounding_box.js';
import { cropToCanvas } from './crop.js';
import { bindDownloadButton, downloadOriginal, downloadThumbnail } from './download.js';
import { fetchOriginal } from './originals.js';
import { cliCommand } from './panel.js';
import { selection, showSelectionLimit } from './selection.js';
import { describeKeywordMatches, showOcrLines } from './text_matches.js';
import { getImageDetails, getThumbnail, originalUrl } from './thumbnails.js';
import { $, copyToClipboard, el, renderWithInlineCode, formatValue, nonNull } from './ui.js';
import { ViewerGestures } from './viewer_gestures.js';
import { ViewerImage } from './viewer_image.js';

/**
 * @param {string} name
 * @param {Child} text
 */
const detailRow = (name, text) => el('div', {}, el('dt', {}, name), el('dd', {}, text));

/**
 * Formats file metadata as pairs of label and value.
 * @param {FileAttributes} attributes
 */
function formatMetadata({
  taken,
  camera,
  folder,
  year,
  format,
  width,
  height,
  bytes,
  page,
  pages,
  'omma.colors': colors,
  'place.latitude': latitude,
  'place.longitude': longitude,
  ...rest
}) {
  const size = bytes && (bytes < 1e6 ? `${Math.ceil(bytes / 1e3)} KB` : `${(bytes / 1e6).toFixed(1)} MB`);
  const file = [format, width && height && `${width} × ${height}`, size, pages && `page ${page} of ${pages}`]
    .filter(Boolean)
    .join(', ');
  const place = latitude != null && longitude != null && `${latitude.toFixed(4)}, ${longitude.toFixed(4)}`;
  // Omit empty values, and the coordinates on the embedding map, such as `map.x`.
  const entries = Object.entries({ taken, camera, folder, place, colors, ...rest, file }).filter(
    ([name, value]) => value && !/\.[xy]$/.test(name),
  );
  return entries.map(([name, value]) => [
    name[0].toUpperCase() + name.slice(1).replace('_', ' '),
    formatValue(nonNull(value)),
  ]);
}

/**
 * Creates a notice that only a thumbnail is shown, which expands to explain how to enable originals.
 * @param {string} collection
 * @param {boolean} hasLoadFailed
 */
function thumbnailNotice(collection, hasLoadFailed) {
  const instructions = [
    `To see originals, tell the server where they are: \`omma serve --originals ${collection}=FOLDER\``,
    'If that is already set, the file has moved or changed, or the image is part of a video or an archive.',
    `In a cluster, serve them from your own web server: \`${cliCommand('collection update -c', collection, '--image-url URL')}\``,
  ];
  return el(
    'details',
    { id: 'thumbnail-notice' },
    el('summary', {}, 'Thumbnail only'),
    ...(hasLoadFailed ? ['The original could not be loaded.'] : instructions).map((text) =>
      el('p', {}, ...renderWithInlineCode(text)),
    ),
  );
}

/** @param {string} id */
function selectCheckbox(id) {
  const checkbox = el('input', { type: 'checkbox', checked: selection.has(id) });
  checkbox.onchange = () => {
    if (!checkbox.checked) selection.delete([id]);
    else if (!selection.add([id])) showSelectionLimit();
    checkbox.checked = selection.has(id);
  };
  return el('label', {}, checkbox, 'Select');
}

/**
 * Places the query image, if there is one, beside the hit.
 * @param {ViewerImage} hitImage
 * @param {State} state
 */
function renderPair({ figure, thumbnail }, { image, crop }) {
  if (!image) return el('div', { className: 'pair' }, figure);

  const queryCanvas = cropToCanvas(image, crop);
  Object.assign(queryCanvas, { role: 'img', ariaLabel: 'Search image' });
  const queryFigure = el('figure', { className: 'query-figure' }, queryCanvas);
  // Wide images get more space, and the hit gets more than the query.
  queryFigure.style.flexGrow = `${queryCanvas.width / queryCanvas.height}`;
  figure.style.flexGrow = `${1.5 * (thumbnail.aspectRatio ?? 1)}`;
  return el('div', { className: 'pair' }, queryFigure, figure);
}

/**
 * Creates the download button. An original on another server gets a link instead, because scripts cannot read it.
 * @param {string} collection
 * @param {string} id
 */
function downloadControl(collection, id) {
  const href = originalUrl(collection, id);
  if (href) return el('a', { className: 'plain', href, target: '_blank', rel: 'noopener noreferrer' }, 'Original');

  const button = el('button', { id: 'download', className: 'plain' });
  bindDownloadButton(button, 'Download', () => downloadOriginal(collection, id));
  return button;
}

export class Viewer {
  /** @type {string | null} */
  id = null;

  /**
   * @param {HTMLDialogElement} dialog
   * @param {{ close(): void, step(direction: number): void, runAction(action: ImageAction, id: string): void }} actions
   */
  constructor(dialog, { close, step, runAction }) {
    this.dialog = dialog;
    this.step = step;
    this.runAction = runAction;
    dialog.addEventListener('cancel', (event) => {
      event.preventDefault();
      close();
    });

    dialog.addEventListener('keydown', (event) => this.gestures?.handleKey(event));
    addEventListener('resize', () => {
      if (dialog.open) this.gestures?.zoom.fit();
    });
    this.closeButton = el('button', { className: 'close', 'aria-label': 'Close', onclick: close }, '×');
  }

  get image() {
    return $('.hit-figure img', this.dialog);
  }

  /**
   * Opens the viewer. `neighbors` resolves to the previous, current and next hit.
   * @param {string} id
   * @param {{ collection: string, state: State, neighbors: Promise<Maybe<Hit>[]> }} options
   */
  async show(id, { collection, state, neighbors }) {
    this.id = id;
    const thumbnail = getThumbnail(collection, id);
    const [[previous, current, next]] = await Promise.all([neighbors, thumbnail.ready]);
    const hit = current ?? undefined;
    if (this.id !== id) return;

    const hitImage = new ViewerImage(thumbnail);
    this.gestures = new ViewerGestures(hitImage.zoom, this.step);
    if (!thumbnail.isMissing) drawBox(hitImage.layer, hit, thumbnail.image);

    const detailList = el(
      'dl',
      {},
      hit?.relevance != null && detailRow('Relevance', hit.relevance.toFixed(2)),
      hit?.score != null && detailRow('Score', hit.score.toFixed(2)),
      hit?.box && detailRow('Region', describeBox(hit)),
      hit?.matches && detailRow('Matched', describeKeywordMatches(hit)),
      hit?.seed_id && detailRow('Similar to', hit.seed_id),
    );

    /**
     * @param {string} text
     * @param {string} title
     * @param {() => void} onclick
     * @param {boolean} [disabled]
     */
    const iconButton = (text, title, onclick, disabled) =>
      el('button', { className: 'plain step', title, 'aria-label': title, onclick, disabled }, text);
    this.dialog.replaceChildren(
      el('p', { className: 'viewer-tools' }, hitImage.zoomOutButton, hitImage.zoomInButton, this.closeButton),
      renderPair(hitImage, state),
      el(
        'div',
        { className: 'info-bar' },
        el(
          'div',
          {},
          el(
            'div',
            { className: 'name' },
            el('h2', { id: 'viewer-name' }, id),
            el('button', { className: 'plain', 'aria-label': 'Copy ID', onclick: () => copyToClipboard(id) }, 'Copy'),
          ),
          detailList,
        ),
        el(
          'p',
          { className: 'actions' },
          el('button', { className: 'primary', onclick: () => this.runAction('like', id) }, 'Find similar'),
          el('button', { className: 'plain', onclick: () => this.runAction('more', id) }, 'More like this'),
          el('button', { className: 'plain', onclick: () => this.runAction('less', id) }, 'Less like this'),
          downloadControl(collection, id),
          selectCheckbox(id),
          iconButton('←', 'Previous', () => this.step(-1), !previous),
          iconButton('→', 'Next', () => this.step(1), !next),
        ),
      ),
    );

    if (!this.dialog.open) this.dialog.showModal();
    $('.primary', this.dialog).focus({ focusVisible: false });
    this.#loadOriginal(hitImage, next);
    this.#showDetails(
      collection,
      id,
      detailList,
      (lines) => thumbnail.isMissing || showOcrLines(hitImage.layer, lines, hit, thumbnail.aspectRatio ?? 1),
    );
  }

  /**
   * @param {string} collection
   * @param {string} id
   * @param {HTMLElement} detailList
   * @param {(lines: Rest.Line[]) => void} showOcr
   */
  async #showDetails(collection, id, detailList, showOcr) {
    // `custom` holds the attributes that the user has set. `all` also includes the file's metadata.
    const { custom, all, lines } = await getImageDetails(collection, id);
    if (this.id !== id) return;
    for (const [name, value] of Object.entries(custom)) detailList.append(detailRow(name, formatValue(value)));

    // Offer the full text for copying instead of displaying it, which would leave no space for the image.
    const ocrText = lines.map(({ text }) => text).join('\n');
    const fileAttributes = Object.fromEntries(
      Object.entries(all).filter(([name, value]) => !(name in custom) && name !== 'page_text' && value !== ocrText),
    );
    const text = `${all.page_text ?? ocrText}`;
    if (text) {
      nonNull($('.name', this.dialog)).append(
        el('button', { className: 'plain', onclick: () => copyToClipboard(text) }, 'Copy text'),
      );
    }
    if (ocrText) showOcr(lines);
    for (const [name, text] of formatMetadata(fileAttributes)) detailList.append(detailRow(name, text));
  }

  /**
   * Shows the original, or else says that only the thumbnail is available.
   * @param {ViewerImage} hitImage
   * @param {Maybe<Hit>} next
   */
  async #loadOriginal(hitImage, next) {
    const { collection, id, isMissing, image } = hitImage.thumbnail;
    const outcome = await hitImage.loadOriginal().then(
      (hasOriginal) => (hasOriginal ? 'loaded' : 'unavailable'),
      () => 'failed',
    );
    const { width = Infinity } = (await getImageDetails(collection, id)).all;
    if (this.id !== id || !hitImage.figure.isConnected) return;

    if (outcome !== 'loaded' && !isMissing && Number(width) > image.naturalWidth) {
      this.dialog.append(thumbnailNotice(collection, outcome === 'failed'));
    }
    if (originalUrl(collection, id)) return;
    if (outcome === 'unavailable') {
      bindDownloadButton($('#download'), 'Download thumbnail', () => downloadThumbnail(collection, id));
      $('#download').hidden = Boolean(isMissing);
    }
    if (outcome !== 'loaded' || !next) return;

    // Preload the next original.
    const nextThumbnail = getThumbnail(collection, next.id);
    await nextThumbnail.ready;
    if (this.id === id) fetchOriginal(collection, next.id, nextThumbnail.aspectRatio ?? 1).catch(() => {});
  }

  close() {
    this.id = null;
    if (this.dialog.open) this.dialog.close();
  }
}
