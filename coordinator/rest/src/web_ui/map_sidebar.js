// The embedding map's sidebar: the image count, the current search and the color legend.
import { $, el, formatNumber, isTouchDevice, pluralize, renderWithInlineCode, setText } from './ui.js';

/** @typedef {import('./map_colors.js').Coloring} Coloring */

/** @param {string} background */
function swatch(background) {
  const node = el('i');
  node.style.background = background;
  return node;
}

export class Sidebar {
  total = el('h1', { id: 'map-count' }, 'Map');
  sampleNote = el('p', { id: 'map-sample' });
  searchSummary = el('div', { id: 'map-search', hidden: true });
  notice = el('p', { id: 'map-notice', role: 'status' });
  selectingNotice = el('p', { id: 'map-selecting', hidden: true }, 'Selecting…');
  pendingLassoCount = 0;
  legend = el('ul', { id: 'map-legend', 'aria-label': 'Colors' });
  /**
   * Cache keys for the rendered color options and legend. Each is rebuilt only when its key changes, because rebuilding
   * loses the keyboard focus.
   */
  renderedKeys = { colorSelect: '', legend: '' };

  /**
   * `toggleCategory` switches between showing only one category and showing all.
   * @param {HTMLElement} progress
   * @param {{ colorBy(attribute: string): void, toggleCategory(name: string): void, clear(): void }} actions
   */
  constructor(progress, actions) {
    this.actions = actions;
    /** @type {HTMLSelectElement} */
    this.colorSelect = el('select', { id: 'map-color', onchange: () => actions.colorBy(this.colorSelect.value) });
    const hint = isTouchDevice() ? 'Pinch to zoom.' : 'Scroll to zoom. Shift and drag to select.';
    this.root = el(
      'aside',
      {},
      el('div', { className: 'map-summary' }, this.total, this.sampleNote),
      progress,
      this.searchSummary,
      this.notice,
      el('label', {}, 'Color by', this.colorSelect),
      this.legend,
      el(
        'p',
        { id: 'map-keys' },
        hint,
        el(
          'span',
          { className: 'visually-hidden' },
          ' Arrow keys pan, plus and minus zoom, and 0 resets the view. Enter opens the image in the center, and Space selects it.',
        ),
      ),
    );
  }

  /**
   * Shows the number of images in view, and how many of them are drawn.
   * @param {number} drawnCount
   * @param {number} total
   * @param {boolean} isFullMap
   * @param {string} [plural] What the images are called.
   */
  showCount(drawnCount, total, isFullMap, plural) {
    setText(this.total, pluralize(total, 'image', plural));
    if (drawnCount < total) {
      setText(this.sampleNote, `${isFullMap ? '' : 'in view, '}${formatNumber(drawnCount)} shown`);
    } else {
      setText(this.sampleNote, isFullMap ? 'Grouped by similarity' : 'in view');
    }
  }

  /**
   * Shows how many images of one legend category are drawn, if their total is unknown.
   * @param {number} drawnCount
   * @param {string} [plural] What the images are called.
   */
  showSampleCount(drawnCount, plural) {
    setText(this.total, pluralize(drawnCount, 'image', plural));
    setText(this.sampleNote, 'in a sample. Filter by this value to count all.');
  }

  /**
   * Shows a progress notice until a lasso selection has finished.
   * @template T
   * @param {Promise<T>} lasso
   */
  showSelectionProgress(lasso) {
    this.pendingLassoCount += 1;
    this.selectingNotice.hidden = false;
    return lasso.finally(() => {
      this.pendingLassoCount -= 1;
      this.selectingNotice.hidden = !this.pendingLassoCount;
    });
  }

  showNotice(message = '') {
    this.notice.replaceChildren(...(message ? renderWithInlineCode(message) : []));
  }

  /**
   * @param {Maybe<State>} search
   * @param {string} [summary]
   */
  showSearch(search, summary) {
    this.searchSummary.hidden = !search;
    if (!search) return;
    const image =
      search.image && el('img', { src: search.image.src, alt: 'Search image', referrerPolicy: 'no-referrer' });
    this.searchSummary.replaceChildren(
      image || swatch('var(--accent)'),
      el('span', {}, summary),
      el('button', { 'aria-label': 'Clear search', onclick: this.actions.clear }, '×'),
    );
  }

  /**
   * @param {[string, string][]} attributes Pairs of name and label.
   * @param {string} selected
   */
  setColorOptions(attributes, selected) {
    if (this.renderedKeys.colorSelect !== `${attributes}`) {
      this.colorSelect.replaceChildren(...attributes.map(([value, title]) => el('option', { value }, title)));
    }
    this.renderedKeys.colorSelect = `${attributes}`;
    this.colorSelect.value = selected;
  }

  /**
   * @param {Coloring} coloring
   * @param {string | null} isolatedCategory
   */
  showLegend({ colors, names, rangeLabels, otherLabel }, isolatedCategory) {
    const key = JSON.stringify([colors, names, rangeLabels, otherLabel]);
    if (key !== this.renderedKeys.legend) {
      const rows = names?.map((name, i) =>
        el(
          'li',
          {},
          el(
            'button',
            { value: name, title: name, onclick: () => this.actions.toggleCategory(name) },
            swatch(colors[i]),
            el('span', {}, name),
          ),
        ),
      ) ?? [
        el(
          'li',
          { className: 'ramp' },
          swatch(`linear-gradient(90deg, ${colors})`),
          ...(rangeLabels ?? []).map((end) => el('span', {}, end)),
        ),
      ];

      this.legend.replaceChildren(
        ...rows,
        ...(otherLabel ? [el('li', { className: 'other' }, swatch('var(--muted)'), otherLabel)] : []),
      );
    }

    this.renderedKeys.legend = key;
    for (const button of this.legend.querySelectorAll('button')) {
      button.ariaPressed = `${button.value === isolatedCategory}`;
    }
  }

  /** Copies notices from the search panel, which is hidden while the map is shown. */
  mirrorNotices() {
    let lastText = '';
    new MutationObserver(() => {
      const text = $('#notice')?.textContent ?? '';
      if (text !== lastText) this.showNotice(text);
      lastText = text;
    }).observe($('#panel'), { subtree: true, childList: true });
  }
}
