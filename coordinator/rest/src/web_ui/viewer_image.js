// The zoomable image in the viewer. It starts as the thumbnail, is replaced by a screen-sized original, and by the
// original at its full resolution once the user zooms in.
import { fetchFullResolution, fetchOriginal } from './originals.js';
import { originalUrl } from './thumbnails.js';
import { el, showToast } from './ui.js';
import { ZOOM_STEP, Zoom } from './viewer_zoom.js';

/**
 * @param {string} title
 * @param {string} symbol
 * @param {() => void} onclick
 */
const zoomButton = (title, symbol, onclick) =>
  el('button', { title, 'aria-label': title, 'data-repeatable': true, onclick }, symbol);

export class ViewerImage {
  /** Holds the image, followed by its overlays. */
  layer = el('div', { className: 'zoom-layer' });
  figure = el('figure', { className: 'hit-figure' }, this.layer);
  zoom = new Zoom(this.figure, this.layer, () => this.#onZoom());
  zoomOutButton = zoomButton('Zoom out', '−', () => this.zoom.zoomBy(1 / ZOOM_STEP));
  zoomInButton = zoomButton('Zoom in', '+', () => this.zoom.zoomBy(ZOOM_STEP));
  /** Whether the server has an original whose full resolution has not been requested yet. */
  canLoadFullResolution = false;

  /** @param {Thumbnail} thumbnail */
  constructor(thumbnail) {
    this.thumbnail = thumbnail;
    this.layer.append(
      thumbnail.isMissing
        ? el('p', { className: 'no-image' }, 'This image cannot be shown here.')
        : this.#createImage(thumbnail.image.src),
    );
    this.#onZoom();
  }

  /**
   * Replaces the thumbnail with the original, from the collection's URL template or from the server. Resolves to false
   * if there is no original, and rejects if it cannot be loaded.
   */
  async loadOriginal() {
    const { collection, id, aspectRatio = 1, isCrossOrigin, isMissing, details } = this.thumbnail;
    // Without a stored thumbnail, `getThumbnail` has already tried the external URL.
    if (isCrossOrigin) return !isMissing;

    const externalUrl = originalUrl(collection, id);
    const src = externalUrl ?? (await fetchOriginal(collection, id, aspectRatio));
    if (!src) return false;
    await this.#replaceImage(src);

    const { width, height } = (await details).all;
    this.zoom.originalSize = Math.max(Number(width), Number(height)) || 0;
    this.canLoadFullResolution = !externalUrl;
    this.#onZoom();
    return true;
  }

  #onZoom() {
    this.zoomOutButton.ariaDisabled = `${!this.zoom.isZoomed}`;
    if (this.zoom.isZoomed && this.canLoadFullResolution) this.#loadFullResolution();
  }

  async #loadFullResolution() {
    const { collection, id, details } = this.thumbnail;
    this.canLoadFullResolution = false;
    try {
      const src = await fetchFullResolution(collection, id, `${(await details).all.format}`);
      if (src) await this.#replaceImage(src);
    } catch {
      if (this.figure.isConnected) showToast('The full resolution could not be loaded.');
    }
  }

  /** @param {string} src */
  #createImage(src) {
    return el('img', { alt: this.thumbnail.id, draggable: false, referrerPolicy: 'no-referrer', src });
  }

  /** @param {string} src */
  async #replaceImage(src) {
    const image = this.#createImage(src);
    await new Promise((onload, onerror) => Object.assign(image, { onload, onerror }));
    // Decoding in advance avoids a flicker. Browsers decline it for very large images, but still display them.
    await image.decode().catch(() => {});
    this.layer.firstElementChild?.replaceWith(image);
  }
}
