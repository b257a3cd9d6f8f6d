// Computes the positions of the timeline's rows. The number of columns is fixed, so the layout depends only on image
// counts, and does not shift as images load.
//
// A timeline can be taller than a browser allows a page to be. Timeline positions refer to its full height, and page
// positions to the shorter DOM element.

/** Browsers limit the height of a page, and lose positioning precision well before that limit. */
const MAX_PAGE_HEIGHT = 2e6;
/** Within this many pixels of either end, page and timeline coordinates have the same scale. */
export const UNSCALED_MARGIN = 2e4;

/**
 * A heading and its `count` images, of which the first is at `index`.
 * @typedef {{ name: string, year: string, index: number, count: number }} Section
 */
/**
 * A section heading, or a row with the images in [`from`, `to`). The range of a heading is empty.
 * @typedef {{ section: Section, y: number, from: number, to: number, isHeading: boolean }} LayoutItem
 */

/**
 * Returns the index of the last item for which `isBefore` is true, or 0 if there is none.
 * @template T
 * @param {T[]} items
 * @param {(item: T) => boolean} isBefore
 */
function binarySearch(items, isBefore) {
  let low = 0;
  let high = items.length - 1;
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if (isBefore(items[middle])) low = middle;
    else high = middle - 1;
  }
  return low;
}

export class TimelineLayout {
  height = 0;

  /**
   * Heights are in pixels, and include the gaps.
   * @param {Section[]} sections
   * @param {number} columns
   * @param {number} rowHeight
   * @param {number} headingHeight
   */
  constructor(sections, columns, rowHeight, headingHeight) {
    this.columns = columns;
    this.rowHeight = rowHeight;
    this.headingHeight = headingHeight;
    this.sections = sections.map((section) => {
      const y = this.height;
      this.height += headingHeight + Math.ceil(section.count / columns) * rowHeight;
      return { ...section, y };
    });
    /** The height of the DOM element, which may be less than the timeline's full height. */
    this.pageHeight = Math.min(MAX_PAGE_HEIGHT, this.height);
    this.count = sections.reduce((sum, { count }) => sum + count, 0);
  }

  /** @param {number} y */
  sectionAt(y) {
    return this.sections[binarySearch(this.sections, (section) => section.y <= y)];
  }

  /**
   * Returns the headings and rows between two vertical positions.
   * @param {number} top
   * @param {number} bottom
   */
  itemsBetween(top, bottom) {
    /** @type {LayoutItem[]} */
    const items = [];
    for (let i = binarySearch(this.sections, ({ y }) => y <= top); this.sections[i]?.y < bottom; i += 1) {
      const section = this.sections[i];
      const { y, index, count } = section;
      if (y + this.headingHeight > top) items.push({ section, y, from: index, to: index, isHeading: true });
      for (
        let row = Math.max(0, Math.floor((top - y - this.headingHeight) / this.rowHeight));
        row * this.columns < count;
        row += 1
      ) {
        const item = this.rowAt(index + row * this.columns);
        if (item.y >= bottom) break;
        items.push(item);
      }
    }
    return items;
  }

  /**
   * Returns the row that contains the image at `index`.
   * @param {number} index
   * @returns {LayoutItem}
   */
  rowAt(index) {
    const section = this.sections[binarySearch(this.sections, (item) => item.index <= index)];
    const row = Math.floor((index - section.index) / this.columns);
    const from = section.index + row * this.columns;
    return {
      section,
      y: section.y + this.headingHeight + row * this.rowHeight,
      from,
      to: Math.min(from + this.columns, section.index + section.count),
      isHeading: false,
    };
  }

  /**
   * Returns the index of the image that `key` moves the focus to, or undefined if it is not a navigation key.
   * @param {string} key
   * @param {number} index
   */
  nextFocusIndex(key, index) {
    const { from, to } = this.rowAt(index);

    /** @param {number} otherIndex */
    const sameColumnInRow = (otherIndex) => {
      if (otherIndex < 0 || otherIndex >= this.count) return index;
      const item = this.rowAt(otherIndex);
      return Math.min(item.from + index - from, item.to - 1);
    };

    return {
      ArrowLeft: Math.max(0, index - 1),
      ArrowRight: Math.min(this.count - 1, index + 1),
      ArrowUp: sameColumnInRow(from - 1),
      ArrowDown: sameColumnInRow(to),
      Home: 0,
      End: this.count - 1,
    }[key];
  }

  /**
   * Converts a timeline position to a page position.
   * @param {number} y
   */
  timelineToPage(y) {
    return rescale(y, this.height, this.pageHeight);
  }

  /**
   * Converts a page position to a timeline position.
   * @param {number} y
   */
  pageToTimeline(y) {
    return rescale(y, this.pageHeight, this.height);
  }
}

/**
 * Maps a position between two heights. Only the part between the top and bottom margins is scaled.
 * @param {number} y
 * @param {number} fromHeight
 * @param {number} toHeight
 */
function rescale(y, fromHeight, toHeight) {
  if (fromHeight === toHeight || y <= UNSCALED_MARGIN) return y;
  return y >= fromHeight - UNSCALED_MARGIN
    ? y - fromHeight + toHeight
    : Math.round(
        UNSCALED_MARGIN +
          ((y - UNSCALED_MARGIN) * (toHeight - 2 * UNSCALED_MARGIN)) / (fromHeight - 2 * UNSCALED_MARGIN),
      );
}
