// What lies over the map: its buttons, and the picture that is pointed at.
import { clamp } from './map_camera.js';
import { thumbnail } from './thumbnails.js';
import { el } from './ui.js';

/** Milliseconds before a thumbnail is asked for, so that a passing pointer asks for none. */
const LINGER = 70;

/** @param {string} outline an SVG path, in a square of 20 */
export function icon(outline) {
  const [svg, path] = ['svg', 'path'].map((name) => document.createElementNS('http://www.w3.org/2000/svg', name));
  for (const [name, value] of Object.entries({ viewBox: '0 0 20 20', fill: 'none', stroke: 'currentColor', 'stroke-width': '1.8', 'aria-hidden': 'true' })) svg.setAttribute(name, value);
  path.setAttribute('d', outline);
  svg.append(path);
  return svg;
}

/** @param {import('./map_camera.js').Camera} camera */
export function toolsOf(camera) {
  /** @param {string} id @param {string} title @param {string} outline @param {() => void} onclick */
  const tool = (id, title, outline, onclick) => el('button', { id: `map-${id}`, title, 'aria-label': title, onclick }, icon(outline));
  const lasso = tool('lasso', 'Select with a lasso', 'M6 12.5C-1 9 3 3 10 3s11 7 3 9.5c-3 .8-8 1-8-1s4-1 3 3c-.4 1.5-1.5 2.5-3 3', () => {
    lasso.ariaPressed = `${lasso.ariaPressed !== 'true'}`;
  });
  lasso.ariaPressed = 'false';
  const root = el('div', { className: 'map-tools' },
    tool('in', 'Zoom in', 'M10 4v12M4 10h12', () => camera.magnify(2, undefined, { gently: true })),
    tool('out', 'Zoom out', 'M4 10h12', () => camera.magnify(0.5, undefined, { gently: true })),
    tool('all', 'Show the whole map', 'M3 7V3h4M13 3h4v4M17 13v4h-4M7 17H3v-4', () => camera.fit()),
    lasso);
  return { root, lasso };
}

export class Preview {
  root = el('div', { id: 'map-preview', hidden: true, 'aria-hidden': 'true' });
  id = '';

  hide() {
    clearTimeout(this.timer);
    this.id = '';
    this.root.hidden = true;
  }

  /** @param {string} collection @param {string} id @param {string} about
   * @param {import('./map_camera.js').Spot} at @param {{ width: number, height: number }} view */
  show(collection, id, about, { x, y }, { width, height }) {
    const { root } = this;
    if (id === this.id) return;
    this.hide();
    this.id = id;
    this.timer = setTimeout(async () => {
      const small = thumbnail(collection, id);
      await small.ready;
      if (id !== this.id) return;
      root.replaceChildren(...(small.loaded && !small.missing ? [el('img', { src: small.image.src, alt: '', referrerPolicy: 'no-referrer' })] : []), el('b', {}, id.split('/').pop()), el('span', {}, about));
      root.hidden = false;
      root.style.left = `${x + 20 + root.offsetWidth < width ? x + 20 : x - 20 - root.offsetWidth}px`;
      root.style.top = `${clamp(y - root.offsetHeight / 2, 4, height - root.offsetHeight - 4)}px`;
    }, LINGER);
  }
}
