// The player's seek bar, on which the moments of a search are marked.
import { formatTime } from './moments.js';
import { el, setText } from './ui.js';

const KEYBOARD_STEP_SECONDS = 5;

export class SeekBar {
  #slider = el('input', { type: 'range', step: 'any', max: '0', 'aria-label': 'Position' });
  #marks = el('span', { className: 'marks' });
  #position = el('span', { className: 'time' });
  #end = el('span', { className: 'time' });
  root = el(
    'div',
    { className: 'seek-bar' },
    this.#position,
    el('span', { className: 'track' }, this.#marks, this.#slider),
    this.#end,
  );

  /**
   * @param {PlayerContent} content
   * @param {(second: number) => void} onSeek
   */
  constructor(content, onSeek) {
    this.content = content;
    const seek = (/** @type {number} */ second) => {
      this.setPosition(Math.max(Number(this.#slider.min), Math.min(Number(this.#slider.max), second)));
      onSeek(this.#slider.valueAsNumber);
    };
    this.#slider.oninput = () => seek(this.#slider.valueAsNumber);
    this.#slider.onkeydown = (event) => {
      const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (!direction) return;
      event.preventDefault();
      seek(this.#slider.valueAsNumber + direction * KEYBOARD_STEP_SECONDS);
    };
    this.setRange(0, content.duration);
    this.setPosition(content.startSecond);
  }

  /**
   * Sets the times at the two ends of the bar, in seconds.
   * @param {number} from
   * @param {number} to
   */
  setRange(from, to) {
    const { id: currentId, matches, isLive } = this.content;
    Object.assign(this.#slider, { min: from, max: to });
    setText(this.#end, to ? formatTime(to, isLive) : '');

    const percent = (/** @type {number} */ second) => Math.max(0, Math.min(100, (100 * (second - from)) / (to - from)));
    const visible = matches.filter(({ moment }) => moment.end_second >= from && moment.start_second <= to);
    const marks = visible.map(({ id, moment }) => {
      const mark = el('i', { className: id === currentId ? 'current' : '' });
      mark.style.left = `${percent(moment.start_second)}%`;
      mark.style.right = `${100 - percent(moment.end_second)}%`;
      return mark;
    });
    this.#marks.replaceChildren(...marks);
  }

  /** @param {number} second */
  setPosition(second) {
    const text = formatTime(second, this.content.isLive);
    Object.assign(this.#slider, { value: second, ariaValueText: text });
    setText(this.#position, text);
  }
}
