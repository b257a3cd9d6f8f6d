// Shows results either in the grid or in the timeline, which is loaded on first use.
import { Grid } from './grid.js';
import { $, loadUiModule, nonNull } from './ui.js';

export class Gallery {
  /** @type {import('./timeline.js').Timeline | undefined} */
  timeline;

  /**
   * @param {HTMLElement} panel
   * @param {TileActions} actions
   */
  constructor(panel, actions) {
    this.actions = actions;
    this.grid = new Grid($('#hits'), panel, actions);
    /** @type {Grid | import('./timeline.js').Timeline} */
    this.active = this.grid;
  }

  /**
   * Preloads the first screenful of thumbnails. `previous` is the state that a reloaded one replaces.
   * @param {LoadedState} state
   * @param {LoadedState} [previous]
   */
  async prepare(state, previous) {
    // Results have a date histogram only if they are to be shown as a timeline.
    if (!state.results.dates) return this.grid.prepare(state.results.hits, nonNull(state.collection));
    const { open } = /** @type {typeof import('./timeline.js')} */ (await loadUiModule('timeline'));
    this.timeline ??= open($('#timeline'), this.actions);
    return this.timeline.prepare(state, previous);
  }

  /**
   * Removes all images, for example while the map is shown.
   * @param {string} collection
   */
  clear(collection) {
    this.active = this.grid;
    this.timeline?.leave();
    this.grid.show([], { collection, captionAttribute: '', source: { hits: [] } });
  }

  /**
   * @param {LoadedState} state
   * @param {Hit[]} hits
   * @param {Parameters<Grid['show']>[1]} options
   */
  show(state, hits, options) {
    const timeline = state.results.dates && this.timeline;
    if (timeline === this.active && options.scroll === null) {
      timeline.replace(state);
    } else if (timeline) {
      this.clear(options.collection);
      this.active = timeline;
      $('#hits').hidden = true;
      timeline.show(state);
    } else {
      this.timeline?.leave();
      this.active = this.grid;
      $('#hits').hidden = false;
      this.grid.show(hits, options);
    }
  }
}
