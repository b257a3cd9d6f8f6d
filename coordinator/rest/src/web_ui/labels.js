// The labels view. It offers to add a `mislabeled` field, and then lets the user review that field's suggestions.
import { listImages } from './api.js';
import { FieldSetup } from './field_setup.js';
import { LabelQueue } from './label_queue.js';
import { LabelReview } from './label_review.js';
import { LiveQuery } from './live.js';
import { $, el, eventTarget, nonNull, setText } from './ui.js';

/** The number of images whose attribute names are offered as the label attribute. */
const ATTRIBUTE_SAMPLE_SIZE = 100;
/** Attributes that usually hold labels, most likely first. */
const COMMON_LABEL_ATTRIBUTES = ['label', 'class', 'category', 'folder'];

/** @param {string} text */
const quoteForShell = (text) => (/^[\w.:-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/**
 * Returns the attributes that could hold the images' labels, most likely first.
 * @param {Rest.Image[]} images
 */
function labelAttributes(images) {
  const names = new Set(images.flatMap(({ attributes }) => Object.keys(attributes)));
  if (images.some((image) => image.file_attributes.folder)) names.add('folder');
  return [...new Set([...COMMON_LABEL_ATTRIBUTES.filter((name) => names.has(name)), ...names])];
}

class LabelsView {
  /** @type {Maybe<string>} */
  collection = null;
  /** @type {LabelReview | null} */
  review = null;
  isSuggesting = false;
  suggestions = new LiveQuery({
    load: (signal) =>
      listImages(nonNull(this.collection), { order: 'shuffled', page_size: ATTRIBUTE_SAMPLE_SIZE }, signal),
    onData: ({ images }) => this.#suggestAttributes(labelAttributes(images)),
  });
  errorMessage = el('p', { className: 'error-message', role: 'alert', hidden: true });
  attributeOptions = el('datalist', { id: 'label-attributes' });
  attributeInput = el('input', { id: 'label-attribute', placeholder: 'label', autocapitalize: 'off' });

  /** @param {HTMLElement} root */
  constructor(root) {
    this.root = root;
    this.attributeInput.setAttribute('list', this.attributeOptions.id);
    this.setup = new FieldSetup(this.#describeField(), {
      onFieldStatus: (field, _, isRunning) => this.#onFieldStatus(field, isRunning),
    });
    root.replaceChildren(this.errorMessage, this.setup.prompt, this.setup.progress);

    addEventListener('keydown', (event) => {
      const hasModifier = event.ctrlKey || event.metaKey || event.altKey;
      if (hasModifier || eventTarget(event).matches('input, select') || $('dialog[open]')) return;
      if (this.review?.isOpen && this.review.handleKey(event)) event.preventDefault();
    });
  }

  /**
   * @param {string | undefined} collection
   * @param {string | undefined} fieldName Defaults to the collection's first `mislabeled` field.
   */
  show(collection, fieldName) {
    if (collection === this.collection && fieldName === this.setup.fieldName) return;
    this.leave();
    this.collection = collection;
    this.#showError(collection ? '' : 'There are no collections yet. Add some labeled images first.');
    this.setup.track(collection, fieldName);
  }

  leave() {
    this.collection = null;
    this.attributeInput.value = '';
    this.attributeOptions.replaceChildren();
    this.setup.track(null);
    this.#setSuggesting(false);
    this.review?.close();
  }

  /** @returns {import('./field_setup.js').FieldDescription} */
  #describeField() {
    const attribute = () => this.attributeInput.value.trim() || this.attributeInput.placeholder;
    return {
      source: 'mislabeled',
      title: 'Find wrong labels',
      lead: 'Omma compares the label of each image with those of similar images, and suggests corrections for you to review.',
      buttonText: 'Check labels',
      pendingText: 'Starting…',
      progressText: 'Checking labels',
      controls: el('label', {}, 'Label attribute', this.attributeInput, this.attributeOptions),
      getSettings: () => ({ mislabeled: { label_attribute: attribute() } }),
      getFlags: () => `--labels ${quoteForShell(attribute())}`,
    };
  }

  /**
   * @param {Rest.Field | undefined} field
   * @param {boolean} isRunning
   */
  #onFieldStatus(field, isRunning) {
    const { collection } = this;
    if (!collection) return;
    this.#setSuggesting(!field);
    // The ranking is incomplete until the field's first backfill has finished.
    if (!field || (isRunning && field.state !== 'ready')) return this.review?.close();

    if (this.review?.queue.collection !== collection || this.review.queue.field.id !== field.id) {
      this.review?.close();
      this.review?.root.remove();
      this.review = new LabelReview(new LabelQueue(collection, field), (message) => this.#showError(message));
      this.root.append(this.review.root);
    }
    this.review.open();
  }

  /** @param {boolean} isSuggesting */
  #setSuggesting(isSuggesting) {
    if (!isSuggesting) this.suggestions.stop();
    else if (!this.isSuggesting) this.suggestions.start();
    this.isSuggesting = isSuggesting;
  }

  /** @param {string[]} names */
  #suggestAttributes(names) {
    if (!this.attributeOptions.firstChild) this.attributeInput.value ||= names[0] ?? '';
    this.attributeOptions.replaceChildren(...names.map((value) => el('option', { value })));
    this.setup.updateCommand();
  }

  /** @param {string} message */
  #showError(message) {
    setText(this.errorMessage, message);
    this.errorMessage.hidden = !message;
  }
}

/** @param {HTMLElement} root */
export const open = (root) => new LabelsView(root);
