// The labels view. It offers to add a `mislabeled` field, and then lets the user review that field's suggestions.
import { listImages } from './api.js';
import { FieldSetup } from './field_setup.js';
import { LabelQueue } from './label_queue.js';
import { LabelReview } from './label_review.js';
import { $, el, eventTarget, setText } from './ui.js';

const TITLE = 'Labels – Omma';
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
  hasSuggestedAttributes = false;
  previousTitle = '';
  errorMessage = el('p', { className: 'error-message', role: 'alert', hidden: true });
  attributeOptions = el('datalist', { id: 'label-attributes' });
  attributeInput = el('input', { id: 'label-attribute', placeholder: 'label', autocapitalize: 'off' });

  /**
   * `onChange` is called after attributes have changed.
   * @param {HTMLElement} root
   * @param {() => void} onChange
   */
  constructor(root, onChange) {
    this.root = root;
    this.onChange = onChange;
    this.attributeInput.setAttribute('list', this.attributeOptions.id);
    this.setup = new FieldSetup(this.#describeField(), {
      onFieldStatus: (field, _, isRunning) => this.#onFieldStatus(field, isRunning),
      onError: ({ message }) => this.#showError(message),
    });
    root.replaceChildren(this.errorMessage, this.setup.prompt, this.setup.progress);

    addEventListener('keydown', (event) => {
      const hasModifier = event.ctrlKey || event.metaKey || event.altKey;
      if (hasModifier || eventTarget(event).matches('input, select') || $('dialog[open]')) return;
      if (this.review?.handleKey(event)) event.preventDefault();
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
    this.previousTitle = document.title;
    document.title = TITLE;
    this.#showError(collection ? '' : 'There are no collections yet. Add some labeled images first.');
    this.setup.track(collection, fieldName);
  }

  leave() {
    if (document.title === TITLE) document.title = this.previousTitle;
    this.collection = null;
    this.hasSuggestedAttributes = false;
    this.attributeInput.value = '';
    this.setup.track(null);
    this.#closeReview();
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
    const { collection, review } = this;
    if (!collection) return;
    if (!field) {
      this.#closeReview();
      if (!this.hasSuggestedAttributes) this.#suggestAttributes(collection);
      return;
    }

    // Never replace a list that the user is working through.
    if (review?.queue.field.id === field.id && review.queue.issues.length) return;
    // The ranking is incomplete until the field's first backfill has finished.
    if (isRunning && field.state !== 'ready') return this.#closeReview();
    // An empty list is loaded again only if it failed to load, or if more images may have been checked.
    if (review?.queue.hasMore === false && review.queue.field.image_count === field.image_count) return;

    this.#closeReview();
    this.review = new LabelReview(new LabelQueue(collection, field), {
      onChange: this.onChange,
      showError: (message) => this.#showError(message),
    });
    this.root.append(this.review.root);
  }

  #closeReview() {
    this.review?.root.remove();
    this.review = null;
  }

  /** @param {string} collection */
  async #suggestAttributes(collection) {
    this.hasSuggestedAttributes = true;
    const page = await listImages(collection, { order: 'shuffled', page_size: ATTRIBUTE_SAMPLE_SIZE }).catch(
      () => null,
    );
    if (!page || collection !== this.collection) return;

    const names = labelAttributes(page.images);
    this.attributeOptions.replaceChildren(...names.map((value) => el('option', { value })));
    this.attributeInput.value ||= names[0] ?? '';
    this.setup.updateCommand();
  }

  /** @param {string} message */
  #showError(message) {
    setText(this.errorMessage, message);
    this.errorMessage.hidden = !message;
  }
}

/**
 * @param {HTMLElement} root
 * @param {() => void} onChange
 */
export const open = (root, onChange) => new LabelsView(root, onChange);
