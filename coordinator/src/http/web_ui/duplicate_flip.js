// Two pictures of a group, aligned and in the same place, so that their differences show when one replaces the other.
import { el, say, sure, write } from './ui.js';
import { described, fateOf } from './duplicate_cards.js';
import { WHOLE, between, corners, loaded, square, svg } from './duplicate_picture.js';

/** A button with its key.
 * @param {string} key @param {string} text @param {() => void} onclick */
export const keyed = (key, text, onclick, className = 'key') => el('button', { className, onclick, 'aria-keyshortcuts': key }, el('kbd', { 'aria-hidden': true }, key), el('span', {}, text));

export class Flip {
  /** @type {Group | undefined} */ group;
  /** @type {Rest.Duplicate[]} */ pair = [];
  /** @type {{ src: string, ratio: number, original: string | null }[]} */ pictures = [];
  /** @type {SVGElement[]} */ layers = [];
  shown = 1;
  stage = el('div', { className: 'aligned', onclick: () => this.flip() });
  name = el('h2', { id: 'flip-name' });
  words = el('p');

  /** `keep(image)` is called when the user wants the picture that is shown.
   * @param {(image: Rest.Duplicate) => void} keep */
  constructor(keep) {
    /** @type {Record<string, () => void>} */
    this.keys = { f: () => this.flip(), a: () => this.#swap(), k: () => keep(this.pair[this.shown]) };
    Object.assign(this.keys, { arrowleft: this.keys.f, arrowright: this.keys.f });
    this.root = el('dialog', { id: 'flip', 'aria-labelledby': 'flip-name' }, this.stage,
      el('div', { className: 'about' }, el('div', {}, this.name, this.words),
        el('p', { className: 'acts' }, keyed('F', 'Flip', this.keys.f, 'key main'), keyed('A', 'Align the other way', this.keys.a), keyed('K', 'Keep this', this.keys.k))),
      el('button', { className: 'close', 'aria-label': 'Close', onclick: () => this.root.close() }, '×'));
  }

  /** Lays `other` over `base`, which stays upright.
   * @param {string} collection @param {Group} group @param {Rest.Duplicate} base @param {Rest.Duplicate} other */
  async show(collection, group, base, other) {
    const pictures = await Promise.all([base, other].map(({ id }) => loaded(collection, id)));
    if (pictures.includes(null)) return say('Both pictures need a thumbnail for that.', { shown: true });
    Object.assign(this, { group, pictures, pair: [base, other], shown: 1 });
    this.#draw();
    return this.root.open || this.root.showModal();
  }

  flip() {
    this.shown = 1 - this.shown;
    this.#name();
  }

  #swap() {
    this.pair.reverse();
    this.pictures.reverse();
    this.shown = 1 - this.shown;
    this.#draw();
  }

  #draw() {
    const [[base, other], [{ ratio }]] = [this.pair, this.pictures];
    const matrix = between(other, base);
    const places = [...corners(WHOLE), ...corners(WHOLE, matrix)];
    const [[left, right], [top, bottom]] = [0, 1].map((axis) => [Math.min, Math.max].map((most) => most(...places.map((place) => place[axis]))));
    const layers = () => [square(this.pictures[0], { sharp: true }), square(this.pictures[1], { matrix, sharp: true })];
    this.layers = layers();
    // Faint copies show what a part lacks.
    const both = svg('g', { transform: `scale(${ratio} 1)` }, svg('g', { opacity: 0.2 }, ...layers()), ...this.layers);
    this.stage.replaceChildren(svg('svg', { viewBox: [left * ratio, top, (right - left) * ratio, bottom - top].join(' '), role: 'img', 'aria-labelledby': 'flip-name' }, both));
    this.#name();
  }

  #name() {
    const image = this.pair[this.shown];
    for (const [i, layer] of this.layers.entries()) layer.setAttribute('visibility', i === this.shown ? 'visible' : 'hidden');
    write(this.name, image.id);
    this.words.className = `fate ${image.keep ? 'stays' : ''}`;
    this.words.replaceChildren(el('b', {}, fateOf(image)), ' ', described(sure(this.group), image));
    say(image.id);
  }
}
