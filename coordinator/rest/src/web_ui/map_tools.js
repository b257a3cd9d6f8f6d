// The embedding map's overlays: the toolbar and the hover preview.
import { clamp } from './map_camera.js';
import { getThumbnail } from './thumbnails.js';
import { el, icon } from './ui.js';

/** Delays the preview, so that moving the pointer across the map loads no thumbnails. */
const HOVER_DELAY_MS = 70;
const POINTER_GAP_PIXELS = 20;
const EDGE_GAP_PIXELS = 4;

/** @param {import('./map_camera.js').Camera} camera */
export function createToolbar(camera) {
  /**
   * @param {string} id
   * @param {string} title
   * @param {string} pathData
   * @param {() => void} onclick
   */
  const tool = (id, title, pathData, onclick) =>
    el(
      'button',
      { id: `map-${id}`, title, 'aria-label': title, 'data-repeatable': id !== 'lasso', onclick },
      icon(pathData),
    );
  const lasso = tool(
    'lasso',
    'Lasso select',
    'M6 12.5C-1 9 3 3 10 3s11 7 3 9.5c-3 .8-8 1-8-1s4-1 3 3c-.4 1.5-1.5 2.5-3 3',
    () => {
      lasso.ariaPressed = `${lasso.ariaPressed !== 'true'}`;
    },
  );

  lasso.ariaPressed = 'false';
  // The second argument of `zoomBy` is the point to zoom around. `undefined` selects the center of the view.
  const root = el(
    'div',
    { className: 'map-tools' },
    tool('in', 'Zoom in', 'M10 4v12M4 10h12', () => camera.zoomBy(2, undefined, { animate: true })),
    tool('out', 'Zoom out', 'M4 10h12', () => camera.zoomBy(0.5, undefined, { animate: true })),
    tool('all', 'Reset view', 'M3 7V3h4M13 3h4v4M17 13v4h-4M7 17H3v-4', () => camera.fit()),
    lasso,
  );
  return { root, lasso };
}

export class Preview {
  root = el('div', { id: 'map-preview', hidden: true, 'aria-hidden': 'true' });
  /** The ID of the image that is being previewed, or '' if there is none. */
  id = '';

  hide() {
    clearTimeout(this.timer);
    this.id = '';
    this.root.hidden = true;
  }

  /**
   * @param {string} collection
   * @param {string} id
   * @param {string} caption
   * @param {import('./map_camera.js').Position} position
   * @param {{ width: number, height: number }} view
   */
  show(collection, id, caption, { x, y }, { width, height }) {
    const { root } = this;
    if (id === this.id) return;
    this.hide();
    this.id = id;
    this.timer = setTimeout(async () => {
      const thumbnail = getThumbnail(collection, id);
      await thumbnail.ready;
      if (id !== this.id) return;
      root.replaceChildren(
        ...(thumbnail.isLoaded && !thumbnail.isMissing
          ? [el('img', { src: thumbnail.image.src, alt: '', referrerPolicy: 'no-referrer' })]
          : []),
        el('b', {}, id.split('/').pop()),
        el('span', {}, caption),
      );

      root.hidden = false;
      const fitsOnRight = x + POINTER_GAP_PIXELS + root.offsetWidth < width;
      root.style.left = `${fitsOnRight ? x + POINTER_GAP_PIXELS : x - POINTER_GAP_PIXELS - root.offsetWidth}px`;
      root.style.top = `${clamp(y - root.offsetHeight / 2, EDGE_GAP_PIXELS, height - root.offsetHeight - EDGE_GAP_PIXELS)}px`;
    }, HOVER_DELAY_MS);
  }
}
