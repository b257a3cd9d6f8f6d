// A dialog that overlays two aligned duplicates. Switching between them reveals their differences.
import { describeRelation, keepButtonLabel, statusLabel } from './duplicate_cards.js';
import { memberName } from './duplicate_group.js';
import { corners, FULL_IMAGE, loadPreview, svg, svgImage, transformBetween } from './duplicate_image.js';
import { shortcutButton } from './shortcut_button.js';
import { announce, el, nonNull, setText, showToast } from './ui.js';

export class CompareDialog {
  /** @type {DuplicateGroup | undefined} */
  group;
  /** @type {Rest.Duplicate[]} */
  pair = [];
  /** @type {import('./duplicate_image.js').Preview[]} */
  previews = [];
  /** @type {SVGElement[]} */
  layers = [];
  /** Which image of `pair` is shown: 0 is the fixed image, and 1 is the image that is transformed to align with it. */
  visibleIndex = 1;
  /** The area in which the two images are drawn. */
  stage = el('div', { className: 'aligned', onclick: () => this.toggle() });
  name = el('h2', { id: 'compare-name' });
  description = el('p');

  /**
   * `onKeep` is called when the user chooses to keep the visible image.
   * @param {(image: Rest.Duplicate) => void} onKeep
   */
  constructor(onKeep) {
    /** @type {Record<string, () => void>} */
    this.shortcuts = {
      f: () => this.toggle(),
      a: () => this.#changeReferenceImage(),
      k: () => onKeep(this.pair[this.visibleIndex]),
    };
    Object.assign(this.shortcuts, { arrowleft: this.shortcuts.f, arrowright: this.shortcuts.f });
    this.keepButton = shortcutButton('K', 'Keep', this.shortcuts.k);
    const toggleButton = shortcutButton('F', 'Show other', this.shortcuts.f, 'key primary');
    toggleButton.dataset.repeatable = 'true';
    this.root = el(
      'dialog',
      { id: 'compare', 'aria-labelledby': 'compare-name' },
      this.stage,
      el(
        'div',
        { className: 'info-bar' },
        el('div', {}, this.name, this.description),
        el(
          'p',
          { className: 'actions' },
          toggleButton,
          shortcutButton('A', 'Change reference', this.shortcuts.a),
          this.keepButton,
        ),
      ),
      el('button', { className: 'close', 'aria-label': 'Close', onclick: () => this.root.close() }, '×'),
    );
  }

  /**
   * Opens the dialog, with `other` transformed to align with `base`.
   * @param {string} collection
   * @param {DuplicateGroup} group
   * @param {Rest.Duplicate} base
   * @param {Rest.Duplicate} other
   */
  async show(collection, group, base, other) {
    const previews = await Promise.all([base, other].map(({ id }) => loadPreview(collection, id)));
    if (previews.includes(null)) return showToast('Both images need a thumbnail to be compared.');
    this.group = group;
    this.previews = previews.map(nonNull);
    this.pair = [base, other];
    this.visibleIndex = 1;
    this.#render();
    if (!this.root.open) this.root.showModal();
  }

  toggle() {
    this.visibleIndex = 1 - this.visibleIndex;
    this.#showVisibleLayer();
  }

  /** Swaps which image stays fixed and which is transformed to align with it. The same image stays visible. */
  #changeReferenceImage() {
    this.pair.reverse();
    this.previews.reverse();
    this.visibleIndex = 1 - this.visibleIndex;
    this.#render();
  }

  #render() {
    const [base, other] = this.pair;
    const [{ aspectRatio }] = this.previews;
    const matrix = transformBetween(other, base);
    const points = [...corners(FULL_IMAGE), ...corners(FULL_IMAGE, matrix)];
    const xs = points.map(([x]) => x);
    const ys = points.map(([, y]) => y);
    const left = Math.min(...xs);
    const right = Math.max(...xs);
    const top = Math.min(...ys);
    const bottom = Math.max(...ys);

    const createLayers = () => [
      svgImage(this.previews[0], { useOriginal: true }),
      svgImage(this.previews[1], { matrix, useOriginal: true }),
    ];

    this.layers = createLayers();
    // Faint copies in the background show the area outside a crop.
    const content = svg(
      'g',
      { transform: `scale(${aspectRatio} 1)` },
      svg('g', { opacity: 0.2 }, ...createLayers()),
      ...this.layers,
    );
    this.stage.replaceChildren(
      svg(
        'svg',
        {
          viewBox: [left * aspectRatio, top, (right - left) * aspectRatio, bottom - top].join(' '),
          role: 'img',
          'aria-labelledby': 'compare-name',
        },
        content,
      ),
    );
    this.#showVisibleLayer();
  }

  #showVisibleLayer() {
    const image = this.pair[this.visibleIndex];
    for (const [i, layer] of this.layers.entries()) {
      layer.setAttribute('visibility', i === this.visibleIndex ? 'visible' : 'hidden');
    }
    setText(this.name, memberName(image));
    setText(this.keepButton.children[1], keepButtonLabel(nonNull(this.group), image));
    this.description.className = `verdict ${image.keep ? 'kept' : ''}`;
    this.description.replaceChildren(
      el('b', {}, statusLabel(image)),
      ' ',
      describeRelation(nonNull(this.group), image),
    );
    announce(memberName(image));
  }
}
