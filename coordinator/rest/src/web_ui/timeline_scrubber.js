// The scrubber next to the timeline. It shows the years, and dragging it jumps to a date.
import { el, setText } from './ui.js';

/** The minimum distance between labels, in pixels. */
const MIN_LABEL_SPACING = 22;
const POSITION_TOLERANCE_PIXELS = 2;
/** The scrubber is hidden if the timeline is shorter than this many screens. */
const MIN_TIMELINE_SCREENS = 1.5;
/** The date label switches to the next section this far before that section reaches the top of the viewport. */
const LABEL_LOOKAHEAD_PIXELS = 8;
const IDLE_DELAY_MS = 1500;

export class Scrubber {
  /** @type {import('./timeline_layout.js').TimelineLayout | undefined} */
  layout;
  /** The timeline position at the top of the viewport, in pixels. */
  y = 0;
  idleTimer = 0;
  years = el('div', { 'aria-hidden': 'true' });
  dateLabel = el('b');
  thumb = el('i', {}, this.dateLabel);

  root = el(
    'div',
    {
      id: 'scrubber',
      role: 'slider',
      tabIndex: 0,
      'aria-label': 'Date',
      'aria-orientation': 'vertical',
      'aria-valuemin': '0',
      'aria-valuemax': '100',
    },
    this.years,
    this.thumb,
  );

  /**
   * `onSeek` is called with the timeline position to scroll to.
   * @param {(y: number) => void} onSeek
   */
  constructor(onSeek) {
    const { root } = this;

    /** @param {PointerEvent} event */
    const seekToPointer = ({ clientY }) => {
      const { top, height } = root.getBoundingClientRect();
      onSeek(Math.max(0, Math.min(1, (clientY - top) / height)) * this.#scrollRange());
    };

    root.onpointerdown = (event) => {
      // Only the primary button, which has the number 0, starts a drag.
      if (event.button) return;
      root.setPointerCapture(event.pointerId);
      root.classList.add('dragging');
      seekToPointer(event);
    };

    root.onpointermove = (event) => root.hasPointerCapture(event.pointerId) && seekToPointer(event);
    root.onlostpointercapture = () => root.classList.remove('dragging');
    root.onkeydown = (event) => {
      const sections = this.layout?.sections ?? [];
      // The position is negative until the panel above the timeline has scrolled away.
      const top = Math.max(0, this.y);
      const previous = sections.findLast(({ y }) => y < top - POSITION_TOLERANCE_PIXELS);
      const next = sections.find(({ y }) => y > top + POSITION_TOLERANCE_PIXELS);
      const to = { ArrowUp: previous?.y ?? 0, ArrowDown: next?.y ?? this.y, Home: 0, End: this.#scrollRange() }[
        event.key
      ];
      if (to === undefined) return;
      event.preventDefault();
      onSeek(to);
    };
  }

  /** Returns the maximum scroll position, at which the last rows are still visible. */
  #scrollRange() {
    return Math.max(1, (this.layout?.height ?? 0) - innerHeight / 2);
  }

  /** @param {import('./timeline_layout.js').TimelineLayout} layout */
  setLayout(layout) {
    this.layout = layout;
    this.root.hidden = layout.height < innerHeight * MIN_TIMELINE_SCREENS;

    const height = this.root.clientHeight;
    const labels = [];
    let nextFreeY = 0;
    let lastYear = '';
    // Also label months if the timeline covers only one or two years.
    const showMonths = new Set(layout.sections.map(({ year }) => year)).size < 3;
    for (const { y, year, name } of layout.sections) {
      const top = Math.min(1, y / this.#scrollRange()) * height;
      // The first label of a year shows the year. Later ones show the first three letters of the month's name.
      const text = showMonths && year === lastYear ? name.slice(0, 3) : year;
      if (top < nextFreeY || text === lastYear) continue;
      const label = el('span', {}, text);
      label.style.top = `${top}px`;
      labels.push(label);
      nextFreeY = top + MIN_LABEL_SPACING;
      lastYear = year;
    }
    this.years.replaceChildren(...labels);
  }

  /** @param {number} y The timeline position at the top of the viewport. */
  show(y) {
    const { root } = this;
    const fraction = Math.max(0, Math.min(1, y / this.#scrollRange()));
    const name = this.layout?.sectionAt(y + LABEL_LOOKAHEAD_PIXELS).name ?? '';
    this.thumb.style.top = `${fraction * 100}%`;
    setText(this.dateLabel, name);
    root.ariaValueNow = `${Math.round(fraction * 100)}`;
    root.ariaValueText = name;
    if (y === this.y) return;

    this.y = y;
    root.classList.toggle('moving', y > 0);
    clearTimeout(this.idleTimer);
    this.idleTimer = setTimeout(() => root.classList.remove('moving'), IDLE_DELAY_MS);
  }
}
