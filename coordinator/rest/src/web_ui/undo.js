// Remembers the changes that the user can undo. A history lasts until the page is closed, whichever view or collection
// is open in between.
import { catalog } from './catalog.js';

/** @template {{ collection: string }} Step */
export class UndoHistory {
  /** @type {Step[]} */
  #steps = [];
  #maxSteps;

  /** @param {number} maxSteps */
  constructor(maxSteps) {
    this.#maxSteps = maxSteps;
  }

  /** The latest step in the open collection. */
  get last() {
    return this.#steps.findLast(({ collection }) => collection === catalog.name);
  }

  /** @param {Step} step */
  push(step) {
    this.#steps = [...this.#steps, step].slice(-this.#maxSteps);
  }

  /** @param {Step} step */
  remove(step) {
    this.#steps = this.#steps.filter((other) => other !== step);
  }
}
