// Runs bulk changes of attributes one after another, reports them in a notice, and undoes them.
import { applyEdits } from './attribute_edits.js';
import { catalog } from './catalog.js';
import { restoreLostFocus } from './focus.js';
import { keepPageOpen, Notice } from './notice.js';
import { $, compact, el, formatNumber, icon, pluralize, setText } from './ui.js';
import { UndoHistory } from './undo.js';

/** @import { Edit, Outcome } from './attribute_edits.js' */

/** A step holds the previous values of up to 100,000 images. */
const MAX_UNDO_STEPS = 20;
const REOPEN_LABEL = 'Show the last change, to undo it';

/**
 * Describes what a change has left out.
 * @param {Outcome} outcome
 */
const describeLeftovers = ({ skippedCount, error }) =>
  compact([
    skippedCount && `Skipped ${pluralize(skippedCount, 'image')} that someone else has changed or deleted.`,
    error?.status === 403 ? 'Your API key needs write permission to change attributes.' : error?.message,
  ]);

export class BulkChanges {
  /** @type {UndoHistory<{ collection: string, name: string, edits: Edit[], summary: string }>} */
  #history = new UndoHistory(MAX_UNDO_STEPS);
  #undoButton = el('button', { className: 'plain', onclick: () => this.#undo() });
  #notice = new Notice('change-notice', [this.#undoButton], () => this.#updateButton());
  /** Brings back the notice after the user has dismissed it. */
  #reopenButton = el(
    'button',
    { id: 'last-change', title: REOPEN_LABEL, 'aria-label': REOPEN_LABEL, hidden: true, onclick: () => this.#reopen() },
    icon('M7 3 3 7l4 4M3 7h9a5 5 0 0 1 0 10H8'),
  );
  /** @type {Promise<unknown>} */
  #lastChange = Promise.resolve();
  #runningCount = 0;
  /**
   * The step that the notice is about.
   * @type {unknown}
   */
  #reportedStep;

  constructor() {
    $('#upload').after(this.#reopenButton);
    catalog.subscribe(() => this.#updateButton());
  }

  /**
   * Changes the attribute `name`. `summary` is the message if every edit succeeds. Resolves to whether none has failed.
   * @param {string} collection
   * @param {string} name
   * @param {Edit[]} edits
   * @param {string} summary
   */
  async apply(collection, name, edits, summary) {
    const outcome = await this.#run(collection, edits, `Changing ${name}`);
    const { doneCount, inverse, error } = outcome;
    const partialSummary = `Changed ${name} on ${formatNumber(doneCount)} of ${pluralize(edits.length, 'image')}.`;
    const step = {
      collection,
      name,
      edits: [...inverse.values()],
      summary: doneCount === edits.length ? summary : partialSummary,
    };
    if (inverse.size) this.#history.push(step);
    this.#reportedStep = step;

    this.#report(step.summary, outcome);
    return !error;
  }

  #reopen() {
    const step = this.#history.last;
    if (!step) return;
    this.#reportedStep = step;
    this.#notice.show(step.summary);
    this.#updateButton();
    this.#undoButton.focus();
  }

  async #undo() {
    const step = this.#history.last;
    if (!step || this.#runningCount) return;
    const outcome = await this.#run(step.collection, step.edits, `Restoring ${step.name}`);
    // After a failure, the same step can be undone again.
    if (!outcome.error) this.#history.remove(step);
    this.#reportedStep = step;
    this.#report(`Restored ${step.name} on ${pluralize(outcome.doneCount, 'image')}.`, outcome);
    restoreLostFocus();
  }

  /**
   * @param {string} collection
   * @param {Edit[]} edits
   * @param {string} activity
   */
  async #run(collection, edits, activity) {
    /** @param {number} count */
    const showProgress = (count) =>
      this.#notice.show(`${activity}: ${formatNumber(count)} of ${formatNumber(edits.length)}`, count / edits.length);

    this.#runningCount += 1;
    this.#updateButton();
    const change = this.#lastChange.then(() => applyEdits(collection, edits, showProgress));
    this.#lastChange = change;
    const outcome = await keepPageOpen(change);
    this.#runningCount -= 1;
    return outcome;
  }

  /**
   * @param {string} summary
   * @param {Outcome} outcome
   */
  #report(summary, outcome) {
    this.#notice.show([summary, ...describeLeftovers(outcome)].join(' '));
    this.#updateButton();
  }

  #updateButton() {
    const step = this.#history.last;
    const count = pluralize(step?.edits.length ?? 0, 'image');
    this.#reopenButton.hidden = !step || !this.#notice.root.hidden || this.#runningCount > 0;
    setText(this.#undoButton, step === this.#reportedStep ? 'Undo' : 'Undo earlier change');
    // Use `aria-disabled`, because a disabled button would lose the focus.
    Object.assign(this.#undoButton, {
      hidden: !step,
      ariaDisabled: `${this.#runningCount > 0}`,
      title: `Restore ${step?.name} on ${count}`,
    });
  }
}
