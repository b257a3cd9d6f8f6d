// Reviews labels one image at a time, with buttons or keyboard shortcuts.
import { auth } from './api.js';
import { applyEdits } from './attribute_edits.js';
import { formatLabel, loadImage, renderComparison } from './label_card.js';
import { dataVersion, LiveQuery } from './live.js';
import { isNavigationKey, shortcutButton } from './shortcut_button.js';
import { getThumbnail, onImageChange } from './thumbnails.js';
import { announce, el, formatNumber, pluralize, setText } from './ui.js';
import { UndoHistory } from './undo.js';

/** @import { Edit } from './attribute_edits.js' */
/** @import { Decision, LabelIssue, LabelQueue } from './label_queue.js' */

const PRELOAD_COUNT = 5;
const MAX_UNDO_STEPS = 1000;
const CONFLICT_MESSAGE = 'Someone else has changed this label, or its image.';

/**
 * `issue` is a copy from before the decision.
 * @type {UndoHistory<{ collection: string, fieldId: number, issue: LabelIssue, edits: Edit[] }>}
 */
const undoHistory = new UndoHistory(MAX_UNDO_STEPS);

/**
 * Returns a text that changes whenever an issue would be shown differently.
 * @param {LabelIssue | undefined} issue
 */
const issueKey = (issue) => issue && [issue.id, formatLabel(issue.label), formatLabel(issue.suggestion)].join('\n');

/**
 * @param {string} title
 * @param {string} text
 */
const placeholder = (title, text) => el('div', { className: 'placeholder' }, el('h2', {}, title), el('p', {}, text));

export class LabelReview {
  index = 0;
  /**
   * Set if someone else has changed the issue on the screen. The review then stops before the one at `index`, so that
   * a key press cannot decide an issue that the user has not seen.
   */
  isInterrupted = false;
  isOpen = false;
  isReadOnly = false;
  /**
   * The API key that `isReadOnly` is about.
   * @type {string | null}
   */
  checkedKey = null;
  hasLoadError = false;
  live = new LiveQuery({
    load: (signal) => this.#load(signal),
    onData: (queue) => this.#replaceQueue(queue),
    onError: (error) => {
      if (error || this.hasLoadError) this.showError(error?.message ?? '');
      this.hasLoadError = Boolean(error);
    },
  });
  title = el('h1', {}, 'Loading labels…');
  subtitle = el('p');
  figure = el('div', { className: 'label-image' });
  comparison = el('div');
  position = el('span', { id: 'label-position' });
  lastAction = el('p', { id: 'label-last-action' });
  /**
   * The buttons, by the key that presses them.
   * @type {Record<string, HTMLButtonElement>}
   */
  buttons = {
    k: this.#createButton('K', 'Keep label', () => this.#decide('keep')),
    a: this.#createButton('A', 'Accept', () => this.#decide('accept'), 'key primary'),
    u: this.#createButton('U', 'Undo', () => this.#undo()),
    p: this.#createButton('P', 'Previous', () => this.#show(this.index - 1)),
    n: this.#createButton('N', 'Next', () => this.#show(this.isInterrupted ? this.index : this.index + 1)),
  };
  panel = el(
    'div',
    { className: 'label-panel', hidden: true },
    this.comparison,
    el('p', { className: 'label-decisions' }, this.buttons.k, this.buttons.a),
    el('p', { className: 'label-navigation' }, this.buttons.p, this.position, this.buttons.n, this.buttons.u),
    this.lastAction,
  );
  root = el('section', { id: 'label-review' }, el('hgroup', {}, this.title, this.subtitle), this.figure, this.panel);

  /**
   * `showError` hides the error if the message is empty.
   * @param {LabelQueue} queue
   * @param {(message: string) => void} showError
   */
  constructor(queue, showError) {
    this.queue = queue;
    this.showError = showError;
    onImageChange(({ id }, hasNewContent) => {
      if (this.isOpen && hasNewContent && id === this.#issue?.id) this.#render();
    });
  }

  /** Shows the review where the user has left it, and follows changes. */
  open() {
    if (this.isOpen) return;
    this.isOpen = true;
    this.root.hidden = false;
    if (!this.isBusy) this.live.start();
  }

  close() {
    this.isOpen = false;
    this.root.hidden = true;
    this.live.stop();
  }

  get isBusy() {
    return this.root.ariaBusy === 'true';
  }

  get #lastStep() {
    const step = undoHistory.last;
    return step?.fieldId === this.queue.field.id ? step : undefined;
  }

  /**
   * Handles a key press, and returns whether it was a shortcut.
   * @param {KeyboardEvent} event
   */
  handleKey({ key, repeat }) {
    const name = { ArrowLeft: 'p', ArrowRight: 'n' }[key] ?? key.toLowerCase();
    const button = this.buttons[name];
    // Holding a key must not change the labels of images that the user has not seen.
    if (!repeat || isNavigationKey(name)) button?.click();
    return Boolean(button);
  }

  /**
   * @param {string} key
   * @param {string} text
   * @param {() => Promise<void>} action
   * @param {string} [className]
   */
  #createButton(key, text, action, className) {
    const onclick = () => {
      if (button.ariaDisabled === 'false' && !button.hidden) this.#run(action);
    };
    const button = shortcutButton(key, text, onclick, className);
    return button;
  }

  /**
   * Runs an action unless another one is running, so that a decision always applies to the image on the screen.
   * @param {() => Promise<void>} action
   */
  async #run(action) {
    if (this.isBusy) return;
    this.root.ariaBusy = 'true';
    this.live.stop();
    this.showError('');
    await action().catch(({ message }) => this.showError(message));
    this.root.ariaBusy = 'false';
    if (this.isOpen) this.live.start();
  }

  /** @param {AbortSignal} signal */
  async #load(signal) {
    const isCurrent = this.queue.pageCount > 0 && this.queue.version === dataVersion();
    const queue = isCurrent ? this.queue : await this.queue.reload(signal);
    const { key } = auth;
    if (key !== this.checkedKey && queue.issues.length) {
      this.isReadOnly = await queue.isReadOnly(signal);
      this.checkedKey = key;
    }
    return queue;
  }

  /** @param {LabelQueue} queue */
  #replaceQueue(queue) {
    const shown = this.queue.issues.at(this.index);
    const passedIds = new Set(this.queue.issues.slice(0, this.index).map(({ id }) => id));
    this.queue = queue;
    this.index = queue.issues.filter(({ id }) => passedIds.has(id)).length;

    const current = queue.issues.at(this.index);
    if (shown && !this.isInterrupted && issueKey(shown) !== issueKey(current)) {
      this.isInterrupted = true;
      this.showError(CONFLICT_MESSAGE);
    }
    this.#render();
    if (current && !shown) this.#announce();
  }

  /**
   * Applies the edits of one image. Returns their inverse, or null if someone else has changed the image.
   * @param {Edit[]} edits
   */
  async #save(edits) {
    const { skippedCount, inverse, error } = await applyEdits(this.queue.collection, edits);
    if (error) throw error;
    return skippedCount ? null : [...inverse.values()];
  }

  /** @param {Decision} decision */
  async #decide(decision) {
    const { index, queue } = this;
    const issue = this.#issue;
    if (!issue) return;
    const edits = await this.#save([queue.toEdit(issue, decision)]);
    if (!edits) throw new Error(CONFLICT_MESSAGE);
    undoHistory.push({ collection: queue.collection, fieldId: queue.field.id, issue: { ...issue }, edits });
    issue.decision = decision;

    const label = formatLabel(issue.label);
    const suggestion = formatLabel(issue.suggestion);
    await this.#show(index + 1, decision === 'accept' ? `Changed ${label} to ${suggestion}.` : `Kept ${label}.`);
  }

  async #undo() {
    const step = this.#lastStep;
    if (!step) return;
    const isUndone = await this.#save(step.edits);
    undoHistory.remove(step);
    if (!isUndone) throw new Error(`Not undone. ${CONFLICT_MESSAGE}`);

    const { issues } = this.queue;
    const index = issues.findIndex(({ id }) => id === step.issue.id);
    if (index < 0) issues.unshift(step.issue);
    else issues[index] = step.issue;
    await this.#show(Math.max(index, 0), 'Undone.');
  }

  /**
   * Shows the issue at `index`, or the end of the list. `outcome` describes the action that led there.
   * @param {number} index
   */
  async #show(index, outcome = '') {
    await this.queue.loadThrough(index);
    this.index = index;
    this.isInterrupted = false;
    await this.#render();
    setText(this.lastAction, outcome);
    this.#announce(outcome);
  }

  get #issue() {
    return this.isInterrupted ? undefined : this.queue.issues.at(this.index);
  }

  async #render() {
    const { queue, index } = this;
    const issue = this.#issue;
    for (const { id } of queue.issues.slice(index, index + PRELOAD_COUNT)) getThumbnail(queue.collection, id);
    const image = issue ? await loadImage(queue.collection, issue.id, this.figure.firstChild) : this.#renderEnd();
    if (queue !== this.queue || issue !== this.#issue) return;

    if (image !== this.figure.firstChild) this.figure.replaceChildren(image);
    this.panel.hidden = !queue.issues.length && !this.#lastStep;
    this.comparison.replaceChildren(...(issue ? renderComparison(issue) : []));
    this.root.ariaBusy ??= 'false';
    this.#updateSummary();
    this.#updateButtons();
  }

  #announce(outcome = '') {
    const issue = this.#issue;
    const labels = issue && `Label: ${formatLabel(issue.label)}. Suggestion: ${formatLabel(issue.suggestion)}.`;
    announce(`${outcome} ${labels ?? this.title.textContent}`);
  }

  #renderEnd() {
    const { openCount, issues } = this.queue;
    if (this.index < issues.length) return placeholder('This image has changed', 'Press Next to continue.');
    return openCount
      ? placeholder('End of the list', `${pluralize(openCount, 'label is', 'labels are')} still unreviewed.`)
      : placeholder('All done', 'No likely mistakes are left among the labels that were checked.');
  }

  #updateSummary() {
    const { issues, openCount, hasMore, labelAttribute } = this.queue;
    const total = `${formatNumber(issues.length)}${hasMore ? '+' : ''}`;
    const remaining = hasMore ? `${formatNumber(openCount)}+ labels` : pluralize(openCount, 'label');
    const note = this.isReadOnly
      ? 'Your API key needs write permission to change labels.'
      : 'The most likely mistakes come first.';

    setText(this.title, `${openCount ? remaining : 'No labels'} to review`);
    setText(this.subtitle, `Suggestions for “${labelAttribute}” come from similar images. ${note}`);
    setText(this.position, this.#issue ? `${formatNumber(this.index + 1)} of ${total}` : '');
  }

  #updateButtons() {
    const hasNext = this.index < this.queue.issues.length;
    const enabledByKey = { k: this.#issue, a: this.#issue, n: hasNext, p: this.index > 0, u: this.#lastStep };
    // Use `aria-disabled`, because a disabled button would lose the focus.
    for (const [key, isEnabled] of Object.entries(enabledByKey)) this.buttons[key].ariaDisabled = `${!isEnabled}`;
    for (const key of ['k', 'a', 'u']) this.buttons[key].hidden = this.isReadOnly;
  }
}
