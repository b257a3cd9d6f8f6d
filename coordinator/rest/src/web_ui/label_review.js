// Reviews labels one image at a time, with buttons or keyboard shortcuts.
import { formatLabel, loadImage, renderComparison } from './label_card.js';
import { shortcutButton } from './shortcut_button.js';
import { getThumbnail } from './thumbnails.js';
import { announce, el, formatNumber, pluralize, setText } from './ui.js';

/** @import { Decision, LabelQueue } from './label_queue.js' */

const PRELOAD_COUNT = 5;

export class LabelReview {
  index = 0;
  /** @type {{ index: number, previousDecision?: Decision }[]} */
  undoStack = [];
  isReadOnly = false;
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
    n: this.#createButton('N', 'Next', () => this.#show(this.index + 1)),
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
   * `onChange` is called after attributes have changed. `showError` hides the error if the message is empty.
   * @param {LabelQueue} queue
   * @param {{ onChange(): void, showError(message: string): void }} listener
   */
  constructor(queue, listener) {
    this.queue = queue;
    this.listener = listener;
    this.#run(async () => {
      await queue.loadThrough(0);
      this.isReadOnly = await queue.isReadOnly();
      await this.#show(0);
    });
  }

  /**
   * Handles a key press, and returns whether it was a shortcut.
   * @param {KeyboardEvent} event
   */
  handleKey({ key, repeat }) {
    const name = { ArrowLeft: 'p', ArrowRight: 'n' }[key] ?? key.toLowerCase();
    const button = this.buttons[name];
    // Holding a key must not change the labels of images that the user has not seen.
    if (!repeat || name === 'p' || name === 'n') button?.click();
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
    if (this.root.ariaBusy === 'true') return;
    this.root.ariaBusy = 'true';
    this.listener.showError('');
    await action().catch(({ message }) => this.listener.showError(message));
    this.root.ariaBusy = 'false';
  }

  /** @param {Decision} decision */
  async #decide(decision) {
    const { index, queue } = this;
    const issue = queue.issues[index];
    const previousDecision = issue.decision;
    await queue.save(issue, decision);
    this.undoStack.push({ index, previousDecision });
    this.listener.onChange();

    const label = formatLabel(issue.label);
    const suggestion = formatLabel(issue.suggestion);
    await this.#show(index + 1, decision === 'accept' ? `Changed ${label} to ${suggestion}.` : `Kept ${label}.`);
  }

  async #undo() {
    const { index, previousDecision } = this.undoStack[this.undoStack.length - 1];
    await this.queue.save(this.queue.issues[index], previousDecision);
    this.undoStack.pop();
    this.listener.onChange();
    await this.#show(index, 'Undone.');
  }

  /**
   * Shows the issue at `index`, or the end of the list. `outcome` describes the action that led there.
   * @param {number} index
   */
  async #show(index, outcome = '') {
    const { queue } = this;
    await queue.loadThrough(index);
    for (const { id } of queue.issues.slice(index, index + PRELOAD_COUNT)) getThumbnail(queue.collection, id);
    const issue = queue.issues.at(index);
    this.figure.replaceChildren(issue ? await loadImage(queue.collection, issue.id) : this.#renderEnd());

    this.index = index;
    this.panel.hidden = !queue.issues.length;
    this.comparison.replaceChildren(...(issue ? renderComparison(issue) : []));
    setText(this.lastAction, outcome);
    this.#updateSummary();
    this.#updateButtons();

    const labels = issue && `Label: ${formatLabel(issue.label)}. Suggestion: ${formatLabel(issue.suggestion)}.`;
    announce(`${outcome} ${labels ?? this.title.textContent}`);
  }

  #renderEnd() {
    const { openCount } = this.queue;
    const title = openCount ? 'End of the list' : 'All done';
    const text = openCount
      ? `${pluralize(openCount, 'label is', 'labels are')} still unreviewed.`
      : 'No likely mistakes are left among the labels that were checked.';
    return el('div', { className: 'placeholder' }, el('h2', {}, title), el('p', {}, text));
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
    setText(this.position, this.index < issues.length ? `${formatNumber(this.index + 1)} of ${total}` : '');
  }

  #updateButtons() {
    const hasIssue = this.index < this.queue.issues.length;
    const enabledByKey = { k: hasIssue, a: hasIssue, n: hasIssue, p: this.index > 0, u: this.undoStack.length > 0 };
    // Use `aria-disabled`, because a disabled button would lose the focus.
    for (const [key, isEnabled] of Object.entries(enabledByKey)) this.buttons[key].ariaDisabled = `${!isEnabled}`;
    for (const key of ['k', 'a', 'u']) this.buttons[key].hidden = this.isReadOnly;
  }
}
