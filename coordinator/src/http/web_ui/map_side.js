// The column beside the map: how many pictures are in view, the search, and what the colors mean.
import { $, byTouch, count, el, plural, withCommands, write } from './ui.js';

/** @typedef {import('./map_colors.js').Coloring} Coloring */

/** @param {string} background */
function swatch(background) {
  const node = el('i');
  node.style.background = background;
  return node;
}

export class Side {
  total = el('h1', { id: 'map-count' }, 'Map');
  sampled = el('p', { id: 'map-sample' });
  found = el('div', { id: 'map-found', hidden: true });
  notice = el('p', { id: 'map-notice', role: 'status' });
  selecting = el('p', { id: 'map-selecting', hidden: true }, 'Still selecting…');
  lassos = 0;
  legend = el('ul', { id: 'map-legend', 'aria-label': 'Colors' });
  /** What the choice and the legend show now. They are only built again if that changes, so that they keep the focus. */
  shown = { choice: '', legend: '' };

  /** `single(name)`: show only this category, or all again.
   * @param {HTMLElement} progress @param {{ color(attribute: string): void, single(name: string): void, clear(): void }} actions */
  constructor(progress, actions) {
    this.actions = actions;
    /** @type {HTMLSelectElement} */
    this.choice = el('select', { id: 'map-color', onchange: () => actions.color(this.choice.value) });
    const keys = byTouch() ? 'Pinch to see the pictures.' : 'Scroll to see the pictures. Shift and drag to select.';
    this.root = el('aside', {}, el('div', { className: 'here' }, this.total, this.sampled), progress, this.found, this.notice,
      el('label', {}, 'Color by', this.choice), this.legend,
      el('p', { id: 'map-keys' }, keys, el('span', { className: 'unseen' }, ' Arrows move, plus and minus zoom, 0 shows all. Enter opens the picture in the middle, and Space selects it.')));
  }

  /** @param {number} drawn @param {number} all in view @param {boolean} isWhole the view has the whole map */
  count(drawn, all, isWhole) {
    write(this.total, plural(all, 'picture'));
    write(this.sampled, drawn < all ? `${isWhole ? '' : 'in view, '}${count(drawn)} of them drawn` : isWhole ? 'Alike ones lie together' : 'in view');
  }

  /** Says that the selection is not complete until a lasso is through.
   * @template T
   * @param {Promise<T>} lasso */
  whileSelecting(lasso) {
    this.lassos += 1;
    this.selecting.hidden = false;
    return lasso.finally(() => {
      this.lassos -= 1;
      this.selecting.hidden = !this.lassos;
    });
  }

  tell(message = '') {
    this.notice.replaceChildren(...(message ? withCommands(message) : []));
  }

  /** @param {Maybe<State>} search @param {string} [sentence] about its hits */
  search(search, sentence) {
    this.found.hidden = !search;
    if (!search) return;
    const picture = search.image && el('img', { src: search.image.src, alt: 'What you look for', referrerPolicy: 'no-referrer' });
    this.found.replaceChildren(picture || swatch('var(--iris)'), el('span', {}, sentence), el('button', { 'aria-label': 'End the search', onclick: this.actions.clear }, '×'));
  }

  /** @param {[string, string][]} attributes each with its title @param {string} chosen */
  offer(attributes, chosen) {
    if (this.shown.choice !== `${attributes}`) this.choice.replaceChildren(...attributes.map(([value, title]) => el('option', { value }, title)));
    this.shown.choice = `${attributes}`;
    this.choice.value = chosen;
  }

  /** @param {Coloring} coloring @param {string | null} single */
  explain({ colors, names, ends, rest }, single) {
    const key = JSON.stringify([colors, names, ends, rest]);
    if (key !== this.shown.legend) {
      const rows = names?.map((name, i) => el('li', {}, el('button', { value: name, title: name, onclick: () => this.actions.single(name) }, swatch(colors[i]), el('span', {}, name))))
        ?? [el('li', { className: 'ramp' }, swatch(`linear-gradient(90deg, ${colors})`), ...(ends ?? []).map((end) => el('span', {}, end)))];
      this.legend.replaceChildren(...rows, ...(rest ? [el('li', { className: 'rest' }, swatch('var(--quiet)'), rest)] : []));
    }
    this.shown.legend = key;
    for (const button of this.legend.querySelectorAll('button')) button.ariaPressed = `${button.value === single}`;
  }

  /** The page writes what it has to say about a search into its panel, which the map hides. */
  relayNotices() {
    let last = '';
    new MutationObserver(() => {
      const text = $('#notice')?.textContent ?? '';
      if (text !== last) this.tell(text);
      last = text;
    }).observe($('#panel'), { subtree: true, childList: true });
  }
}
