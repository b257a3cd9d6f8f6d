// The pictures of a state: on the wall, or in the timeline, whose script is loaded when it is first needed.
import { $, loadView, sure } from './ui.js';
import { Wall } from './wall.js';

export class Pictures {
  /** @type {import('./timeline.js').Timeline | undefined} */ timeline;

  /** @param {HTMLElement} panel @param {TileActions} actions */
  constructor(panel, actions) {
    this.actions = actions;
    this.wall = new Wall($('#hits'), panel, actions);
    /** @type {Wall | import('./timeline.js').Timeline} */
    this.shown = this.wall;
  }

  /** Loads what the first screen of a state needs. Returns false if other hits were prepared since.
   * @param {Answered} state */
  async prepare(state) {
    if (!state.answer.dates) return this.wall.prepare(state.answer.hits, sure(state.collection));
    const { open } = /** @type {typeof import('./timeline.js')} */ (await loadView('timeline'));
    this.timeline ??= open($('#timeline'), this.actions);
    await this.timeline.prepare(state);
    return true;
  }

  /** Shows no pictures, as while the map is shown instead.
   * @param {string} collection */
  empty(collection) {
    this.shown = this.wall;
    this.timeline?.leave();
    this.wall.show([], { collection, under: '', source: { hits: [] } });
  }

  /** @param {Answered} state @param {Hit[]} hits @param {Parameters<Wall['show']>[1]} options */
  show(state, hits, options) {
    const timeline = state.answer.dates && this.timeline;
    if (timeline) this.empty(options.collection);
    else this.timeline?.leave();
    this.shown = timeline || this.wall;
    $('#hits').hidden = Boolean(timeline);
    if (timeline) timeline.show(state);
    else this.wall.show(hits, options);
  }
}
