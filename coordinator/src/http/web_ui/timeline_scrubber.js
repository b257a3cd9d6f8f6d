// The rail beside the timeline: it shows the years, and a drag on it goes anywhere.
import { el, write } from './ui.js';

/** Pixels that the name of a year needs. */
const APART = 22;

export class Scrubber {
  /** @type {import('./timeline_layout.js').TimelineLayout | undefined} */ layout;
  y = 0;
  resting = 0;
  years = el('div', { 'aria-hidden': 'true' });
  name = el('b');
  thumb = el('i', {}, this.name);
  root = el('div', { id: 'scrubber', role: 'slider', tabIndex: 0, 'aria-label': 'Date', 'aria-orientation': 'vertical', 'aria-valuemin': '0', 'aria-valuemax': '100' }, this.years, this.thumb);

  /** `go(y)` scrolls to a height of the timeline.
   * @param {(y: number) => void} go */
  constructor(go) {
    const { root } = this;
    /** @param {PointerEvent} event */
    const follow = ({ clientY }) => {
      const { top, height } = root.getBoundingClientRect();
      go(Math.max(0, Math.min(1, (clientY - top) / height)) * this.#range());
    };
    root.onpointerdown = (event) => {
      if (event.button) return;
      root.setPointerCapture(event.pointerId);
      root.classList.add('held');
      follow(event);
    };
    root.onpointermove = (event) => root.hasPointerCapture(event.pointerId) && follow(event);
    root.onlostpointercapture = () => root.classList.remove('held');
    root.onkeydown = (event) => {
      const sections = this.layout?.sections ?? [];
      const [before, next] = [sections.findLast(({ y }) => y < this.y - 2), sections.find(({ y }) => y > this.y + 2)];
      const to = { ArrowUp: before?.y ?? 0, ArrowDown: next?.y ?? this.y, Home: 0, End: this.#range() }[event.key];
      if (to === undefined) return;
      event.preventDefault();
      go(to);
    };
  }

  /** The last screen cannot be scrolled away. */
  #range() {
    return Math.max(1, (this.layout?.height ?? 0) - innerHeight / 2);
  }

  /** @param {import('./timeline_layout.js').TimelineLayout} layout */
  lay(layout) {
    this.layout = layout;
    this.root.hidden = layout.height < innerHeight * 1.5;
    const height = this.root.clientHeight;
    const marks = [];
    let [free, last] = [0, ''];
    // Within one or two years, months say more.
    const few = new Set(layout.sections.map(({ year }) => year)).size < 3;
    for (const { y, year, name } of layout.sections) {
      const top = Math.min(1, y / this.#range()) * height;
      const text = few && year === last ? name.slice(0, 3) : year;
      if (top < free || text === last) continue;
      const mark = el('span', {}, text);
      mark.style.top = `${top}px`;
      marks.push(mark);
      [free, last] = [top + APART, year];
    }
    this.years.replaceChildren(...marks);
  }

  /** @param {number} y The height of the timeline at the top of the window. */
  show(y) {
    const { root } = this;
    const share = Math.max(0, Math.min(1, y / this.#range()));
    const name = this.layout?.sectionAt(y + 8).name ?? '';
    this.thumb.style.top = `${share * 100}%`;
    write(this.name, name);
    Object.assign(root, { ariaValueNow: `${Math.round(share * 100)}`, ariaValueText: name });
    if (y === this.y) return;
    this.y = y;
    root.classList.toggle('moving', y > 0);
    clearTimeout(this.resting);
    this.resting = setTimeout(() => root.classList.remove('moving'), 1500);
  }
}
