// The full-screen viewer, which shows one hit next to the query image.
import { auth } from './api.js';
import { describeBox, drawBox } from './bounding_box.js';
import { cropToCanvas } from './crop.js';
import { bindDownloadButton, downloadOriginal, downloadThumbnail } from './download.js';
import { pageId } from './file_tiles.js';
import { formatTime, hitTitle, parseFrameId } from './moments.js';
import { fetchOriginal } from './originals.js';
import { cliCommand } from './panel.js';
import { selection, showSelectionLimit } from './selection.js';
import { describeKeywordMatches, showOcrLines } from './text_matches.js';
import { getImageDetails, getThumbnail, originalUrl } from './thumbnails.js';
import {
  $,
  copyToClipboard,
  el,
  eventTarget,
  formatValue,
  loadUiModule,
  nonNull,
  renderWithInlineCode,
  showToast,
} from './ui.js';
import { ViewerGestures } from './viewer_gestures.js';
import { ViewerImage } from './viewer_image.js';

/** @typedef {import('./player.js').Player} Player */

/** File attributes that are too long to display, or mean nothing to a user. */
const UNLISTED_ATTRIBUTES = ['boxes', 'file_digest', 'file_proof', 'has_place', 'has_raster_content', 'page_text'];
/** The attributes of a frame that the player already shows, or that say little about the video. */
const FRAME_ATTRIBUTES = ['video', 'second', 'end_second', 'live', 'width', 'height', 'taken_source', 'software'];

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
  duration,
  'omma.colors': colors,
  'place.latitude': latitude,
  'place.longitude': longitude,
  ...rest
}) {
  const size = bytes && (bytes < 1e6 ? `${Math.ceil(bytes / 1e3)} KB` : `${(bytes / 1e6).toFixed(1)} MB`);
  const length = duration && formatTime(duration);
  const file = [format, width && height && `${width} × ${height}`, length, size, pages && `page ${page} of ${pages}`]
    .filter(Boolean)
    .join(', ');
  const place = latitude != null && longitude != null && `${latitude.toFixed(4)}, ${longitude.toFixed(4)}`;
  // Omit empty values, Omma's own, and the coordinates on the embedding map, such as `map.x`.
  const entries = Object.entries({ taken, camera, folder, place, colors, ...rest, file }).filter(
    ([name, value]) => value && !/\.[xy]$|^omma\./.test(name),
  );
  return entries.map(([name, value]) => [
    name[0].toUpperCase() + name.slice(1).replaceAll('_', ' '),
    formatValue(nonNull(value)),
  ]);
}

/**
 * Creates a notice that expands to an explanation.
 * @param {string} title
 * @param {string[]} explanation
 */
function expandableNotice(title, explanation) {
  const paragraphs = explanation.map((text) => el('p', {}, ...renderWithInlineCode(text)));
  return el('details', { id: 'thumbnail-notice' }, el('summary', {}, title), ...paragraphs);
}

/**
 * Creates a notice that only a thumbnail is shown, which expands to explain how to enable originals.
 * @param {string} collection
 * @param {boolean} hasLoadFailed
 */
function thumbnailNotice(collection, hasLoadFailed) {
  if (auth.namespace && !hasLoadFailed) {
    return expandableNotice('Thumbnail only', ['Your API key has no access to originals.']);
  }

  const instructions = [
    `To see originals, tell the server where they are: \`omma serve --originals ${collection}=FOLDER\``,
    'If that is already set, the file has moved or changed, or the image is part of an archive.',
    `In a cluster, serve them from your own web server: \`${cliCommand('collection update -c', collection, '--image-url URL')}\``,
  ];
  return expandableNotice('Thumbnail only', hasLoadFailed ? ['The original could not be loaded.'] : instructions);
}

/**
 * Creates the player for a video frame. Returns undefined if it cannot be loaded.
 * @param {Thumbnail} thumbnail
 * @param {State} state
 */
async function createPlayer(thumbnail, { results }) {
  try {
    const module = /** @type {typeof import('./player.js')} */ (await loadUiModule('player'));
    return new module.Player(thumbnail, (await thumbnail.details).all, results?.hits ?? []);
  } catch (error) {
    showToast(/** @type {Error} */ (error).message);
    return undefined;
  }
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
 * @param {ViewerImage | Player} content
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
 * @param {Player | undefined} player
 */
function downloadControl(collection, id, player) {
  const href = !player && originalUrl(collection, id);
  if (href) return el('a', { className: 'plain', href, target: '_blank', rel: 'noopener noreferrer' }, 'Original');

  const button = el('button', { id: 'download', className: 'plain' });
  bindDownloadButton(button, 'Download', () => (player ? player.download() : downloadOriginal(collection, id)));
  return button;
}

export class Viewer {
  /** @type {string | null} */
  id = null;
  collection = '';
  /** @type {Player | undefined} */
  player;

  /**
   * @param {HTMLDialogElement} dialog
   * @param {{
   *   open(id: string): void,
   *   close(): void,
   *   step(direction: number): void,
   *   runAction(action: ImageAction, id: string): void,
   * }} actions
   */
  constructor(dialog, { open, close, step, runAction }) {
    this.open = open;
    this.dialog = dialog;
    this.step = step;
    this.runAction = runAction;
    dialog.addEventListener('cancel', (event) => {
      event.preventDefault();
      close();
    });

    dialog.addEventListener('keydown', (event) => {
      if (!event.defaultPrevented) this.#handleKey(event);
    });
    addEventListener('resize', () => {
      if (dialog.open) this.gestures?.zoom.fit();
    });
    this.closeButton = el('button', { className: 'close', 'aria-label': 'Close', onclick: close }, '×');
  }

  /** @param {KeyboardEvent} event */
  #handleKey(event) {
    const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    const pageDirection = { PageUp: -1, PageDown: 1 }[event.key];
    // On the seek bar, these keys seek.
    if (pageDirection && !event.ctrlKey && !eventTarget(event).matches('[type=range]')) {
      event.preventDefault();
      this.#turnPage(pageDirection);
    } else if (this.gestures) {
      this.gestures.handleKey(event);
    } else if (direction && !event.altKey && !document.fullscreenElement) {
      this.step(direction);
    }
  }

  /**
   * Opens the adjacent page of a document. For any other image, opens the adjacent hit.
   * @param {number} direction
   */
  async #turnPage(direction) {
    const { collection } = this;
    const id = nonNull(this.id);
    const { page, pages } = (await getImageDetails(collection, id)).all;
    const nextId = Number(pages) > 1 && pageId(id, Number(page) + direction);
    const isStored = nextId && (await getImageDetails(collection, nextId)).all.page;
    if (this.id !== id) return;
    if (!nextId) this.step(direction);
    else if (isStored) this.open(nextId);
  }

  /**
   * Moves the focus to the successor of a control that was just replaced, so that pressing Enter again repeats its
   * action, and never another one.
   * @param {Element} previous
   */
  #restoreFocus(previous) {
    /** @param {Element} control */
    const nameOf = (control) => `${control.tagName} ${control.ariaLabel ?? control.textContent}`;
    /** @type {NodeListOf<HTMLElement>} */
    const controls = this.dialog.querySelectorAll(':is(.viewer-tools, .info-bar) :is(a, :enabled)');
    const successor = [...controls].find((control) => nameOf(control) === nameOf(previous));
    (successor ?? this.dialog).focus(successor?.matches('.primary') ? { focusVisible: false } : {});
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
    this.collection = collection;
    const thumbnail = getThumbnail(collection, id);
    const [[previous, current, next]] = await Promise.all([neighbors, thumbnail.ready]);
    const player = parseFrameId(id) ? await createPlayer(thumbnail, state) : undefined;
    const hit = current ?? { id };
    if (this.id !== id) return;

    const focused = this.dialog.open && document.activeElement;
    this.player?.stop();
    this.player = player;
    const content = player ?? new ViewerImage(thumbnail);
    const zoomButtons = content instanceof ViewerImage ? [content.zoomOutButton, content.zoomInButton] : [];
    this.dialog.replaceChildren(
      el('p', { className: 'viewer-tools' }, ...zoomButtons, this.closeButton),
      renderPair(content, state),
      this.#renderInfoBar(collection, hit, { previous, next }),
    );
    if (!this.dialog.open) this.dialog.showModal();
    $('.primary', this.dialog).focus({ focusVisible: false });

    this.#showDetails(collection, id);
    if (content instanceof ViewerImage) this.#startImage(content, hit, next);
    else this.#startPlayer(content);
    if (focused) this.#restoreFocus(focused);
  }

  /** @param {Player} player */
  #startPlayer(player) {
    this.gestures = undefined;
    player.start(this.open, (explanation, hasFile) => {
      this.dialog.append(expandableNotice('Frames only', explanation));
      if (hasFile) return;
      const download = async () => downloadThumbnail(player.content.collection, await player.findCurrentFrame());
      bindDownloadButton($('#download'), 'Download frame', download);
    });
  }

  /**
   * @param {ViewerImage} hitImage
   * @param {Hit} hit
   * @param {Maybe<Hit>} next
   */
  async #startImage(hitImage, hit, next) {
    const { thumbnail, layer, figure } = hitImage;
    const { collection, id } = thumbnail;
    this.gestures = new ViewerGestures(hitImage.zoom, this.step);
    if (!thumbnail.isMissing) drawBox(layer, hit, thumbnail.image);
    this.#loadOriginal(hitImage, next);

    const { all, lines } = await thumbnail.details;
    if (lines.length && !thumbnail.isMissing) showOcrLines(layer, lines, hit, thumbnail.aspectRatio ?? 1);
    const pageCount = Number(all.pages);
    if (pageCount > 1) {
      const { showPages } = /** @type {typeof import('./filmstrip.js')} */ (await loadUiModule('filmstrip'));
      showPages(nonNull(figure.parentElement), { collection, id, pageCount }, this.open);
    }
  }

  /**
   * @param {string} collection
   * @param {Hit} hit
   * @param {{ previous: Maybe<Hit>, next: Maybe<Hit> }} neighbors
   */
  #renderInfoBar(collection, hit, { previous, next }) {
    const { id } = hit;
    /** @param {ImageAction} action */
    const run = async (action) => {
      try {
        const imageId = (await this.player?.findCurrentFrame()) ?? id;
        if (this.id === id) this.runAction(action, imageId);
      } catch (error) {
        showToast(/** @type {Error} */ (error).message);
      }
    };
    const detailList = el(
      'dl',
      {},
      hit.relevance != null && detailRow('Relevance', hit.relevance.toFixed(2)),
      hit.score != null && detailRow('Score', hit.score.toFixed(2)),
      hit.box && detailRow('Region', describeBox(hit)),
      hit.matches && detailRow('Matched', describeKeywordMatches(hit)),
      hit.seed_id && detailRow('Similar to', hit.seed_id),
    );

    /**
     * @param {string} text
     * @param {string} title
     * @param {() => void} onclick
     * @param {boolean} [disabled]
     */
    const iconButton = (text, title, onclick, disabled) =>
      el(
        'button',
        { className: 'plain step', 'data-repeatable': true, title, 'aria-label': title, onclick, disabled },
        text,
      );
    return el(
      'div',
      { className: 'info-bar' },
      el(
        'div',
        {},
        el(
          'div',
          { className: 'name' },
          el('h2', { id: 'viewer-name' }, hitTitle(hit)),
          el('button', { className: 'plain', 'aria-label': 'Copy ID', onclick: () => copyToClipboard(id) }, 'Copy'),
        ),
        detailList,
      ),
      el(
        'p',
        { className: 'actions' },
        el('button', { className: 'primary', onclick: () => run('like') }, 'Find similar'),
        el('button', { className: 'plain', onclick: () => run('more') }, 'More like this'),
        el('button', { className: 'plain', onclick: () => run('less') }, 'Less like this'),
        downloadControl(collection, id, this.player),
        selectCheckbox(id),
        iconButton('←', 'Previous', () => this.step(-1), !previous),
        iconButton('→', 'Next', () => this.step(1), !next),
      ),
    );
  }

  /**
   * @param {string} collection
   * @param {string} id
   */
  async #showDetails(collection, id) {
    const detailList = $('dl', this.dialog);
    // `custom` holds the attributes that the user has set. `all` also includes the file's metadata.
    const { custom, all, lines } = await getImageDetails(collection, id);
    if (this.id !== id) return;
    const unlisted = this.player ? [...UNLISTED_ATTRIBUTES, ...FRAME_ATTRIBUTES] : UNLISTED_ATTRIBUTES;
    const listedEntries = (/** @type {Rest.Attributes} */ attributes) =>
      Object.entries(attributes).filter(([name]) => !unlisted.includes(name));
    for (const [name, value] of listedEntries(custom)) detailList.append(detailRow(name, formatValue(value)));

    // Offer the full text for copying instead of displaying it, which would leave no space for the image.
    const ocrText = lines.map(({ text }) => text).join('\n');
    const fileAttributes = Object.fromEntries(
      listedEntries(all).filter(([name, value]) => !(name in custom) && value !== ocrText),
    );
    const text = `${all.page_text ?? ocrText}`;
    if (text) {
      nonNull($('.name', this.dialog)).append(
        el('button', { className: 'plain', onclick: () => copyToClipboard(text) }, 'Copy text'),
      );
    }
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
    if (outcome !== 'loaded' || !next || parseFrameId(next.id)) return;

    // Preload the next original.
    const nextThumbnail = getThumbnail(collection, next.id);
    await nextThumbnail.ready;
    if (this.id === id) fetchOriginal(collection, next.id, nextThumbnail.aspectRatio ?? 1).catch(() => {});
  }

  close() {
    this.id = null;
    this.player?.stop();
    if (this.dialog.open) this.dialog.close();
  }
}
