// Where the rows of a timeline are (pure). All rows have as many pictures, so counts suffice, and nothing moves when pictures arrive.

/** Browsers limit the height of a page, and place things inexactly long before that. */
const TALLEST = 2e6;
/** At both ends of a taller timeline, a pixel of the page is a pixel of the timeline. */
export const EDGE = 2e4;

/** @typedef {{ name: string, year: string, index: number, count: number }} Section A heading, and the positions of its pictures. */
/** @typedef {{ section: Section, y: number, from: number, to: number }} Line A row of pictures; a heading if `from` is `to`. */

/** The position of the last item for which `isBefore` holds, or else 0.
 * @template T
 * @param {T[]} items @param {(item: T) => boolean} isBefore */
function search(items, isBefore) {
  let [low, high] = [0, items.length - 1];
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if (isBefore(items[middle])) low = middle;
    else high = middle - 1;
  }
  return low;
}

export class TimelineLayout {
  height = 0;

  /** `across`: pictures in a row. `pitch`, `head`: pixels that a row and a heading take.
   * @param {Section[]} sections @param {number} across @param {number} pitch @param {number} head */
  constructor(sections, across, pitch, head) {
    this.across = across;
    this.pitch = pitch;
    this.head = head;
    this.sections = sections.map((section) => {
      const y = this.height;
      this.height += head + Math.ceil(section.count / across) * pitch;
      return { ...section, y };
    });
    /** The height on the page. */
    this.real = Math.min(TALLEST, this.height);
    this.count = sections.reduce((sum, { count }) => sum + count, 0);
  }

  /** @param {number} y */
  sectionAt(y) {
    return this.sections[search(this.sections, (section) => section.y <= y)];
  }

  /** The headings and rows between two heights.
   * @param {number} top @param {number} bottom */
  lines(top, bottom) {
    /** @type {Line[]} */
    const lines = [];
    for (let i = search(this.sections, ({ y }) => y <= top); this.sections[i]?.y < bottom; i += 1) {
      const section = this.sections[i];
      const { y, index, count } = section;
      if (y + this.head > top) lines.push({ section, y, from: index, to: index });
      for (let row = Math.max(0, Math.floor((top - y - this.head) / this.pitch)); row * this.across < count; row += 1) {
        const line = this.lineOf(index + row * this.across);
        if (line.y >= bottom) break;
        lines.push(line);
      }
    }
    return lines;
  }

  /** The row of a picture.
   * @param {number} index @returns {Line} */
  lineOf(index) {
    const section = this.sections[search(this.sections, (one) => one.index <= index)];
    const row = Math.floor((index - section.index) / this.across);
    const from = section.index + row * this.across;
    return { section, y: section.y + this.head + row * this.pitch, from, to: Math.min(from + this.across, section.index + section.count) };
  }

  /** The picture to which a key leads; undefined for other keys.
   * @param {string} key @param {number} index */
  stepTo(key, index) {
    const { from, to } = this.lineOf(index);
    /** @param {number} other */
    const beside = (other) => {
      if (other < 0 || other >= this.count) return index;
      const line = this.lineOf(other);
      return Math.min(line.from + index - from, line.to - 1);
    };
    return { ArrowLeft: Math.max(0, index - 1), ArrowRight: Math.min(this.count - 1, index + 1), ArrowUp: beside(from - 1), ArrowDown: beside(to), Home: 0, End: this.count - 1 }[key];
  }

  /** A height in the timeline as one on the page.
   * @param {number} y */
  toPage(y) {
    return scaled(y, this.height, this.real);
  }

  /** @param {number} y */
  fromPage(y) {
    return scaled(y, this.real, this.height);
  }
}

/** @param {number} y @param {number} from @param {number} to */
function scaled(y, from, to) {
  if (from === to || y <= EDGE) return y;
  return y >= from - EDGE ? y - from + to : Math.round(EDGE + (y - EDGE) * (to - 2 * EDGE) / (from - 2 * EDGE));
}
