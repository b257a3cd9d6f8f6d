// The dialog that sets or removes an attribute of the selected images. It says beforehand what will be replaced.
import { ApiError, listImagesWithPost, MAX_IDS_PER_REQUEST } from './api.js';
import { hasValues, pickValues, readForEditing } from './attribute_edits.js';
import { catalog } from './catalog.js';
import { LiveQuery } from './live.js';
import { fileOfVideo, parseFrameId } from './moments.js';
import { MAX_SELECTED, selection } from './selection.js';
import { BulkChanges } from './selection_changes.js';
import { compact, el, formatNumber, formatValue, nonNull, pluralize, setText } from './ui.js';

/**
 * An image to change. An attribute takes precedence over the file metadata of the same name.
 * @typedef {{ id: string, attributes: Rest.Attributes, metadataNames: string[], file?: string }} Target
 */

/** Each file takes two of the 64 conditions of a filter. */
const FILES_PER_REQUEST = 25;
const MAX_SUGGESTED_NAMES = 100;
/** @type {Record<string, string>} */
const DECLARED_TYPES = { integer: 'a whole number', float: 'a number', boolean: 'true or false', timestamp: 'a date' };

/**
 * Parses user input. Quoted input stays a string, as do numbers with a leading zero, such as product codes.
 * @param {string} text
 * @param {string | undefined} declaredType
 * @returns {{ value: Rest.Value, label: string, types: string[] }}
 */
function parseValue(text, declaredType) {
  const asText = { value: text.replace(/^(['"])(.*)\1$/, '$2'), label: 'the text', types: ['string'] };
  if (declaredType === 'string') return asText;
  if (/^-?(0|[1-9]\d{0,14})(\.\d+)?$/.test(text)) {
    const value = Number(text);
    return { value, label: 'the number', types: Number.isInteger(value) ? ['integer', 'float'] : ['float'] };
  }
  if (/^(true|false)$/.test(text)) return { value: text === 'true', label: 'the boolean', types: ['boolean'] };

  // A date without a time means midnight UTC. The round trip through `Date` rejects dates such as February 30.
  const time = /^\d{4}-\d\d-\d\d$/.test(text) ? `${text}T00:00:00Z` : text;
  const isTime = /^\d{4}-\d\d-\d\dT[\d:.]+Z$/.test(time) && new Date(time).toJSON()?.startsWith(time.slice(0, 10));
  return isTime ? { value: { time }, label: 'the date', types: ['timestamp'] } : asText;
}

/**
 * @param {Rest.Image} image
 * @returns {Target}
 */
function toTarget({ id, attributes, file_attributes: metadata }) {
  const frame = metadata.live ? null : parseFrameId(id);
  const document = Number(metadata.pages) > 1 ? id.replace(/#page=\d+$/, '') : undefined;
  return { id, attributes, metadataNames: Object.keys(metadata), file: frame ? fileOfVideo(frame.video) : document };
}

/**
 * Reads the images with these IDs, and the other frames and pages of their videos and documents.
 * @param {string} collection
 * @param {string[]} ids
 * @param {AbortSignal} signal
 */
async function loadTargets(collection, ids, signal) {
  /** @type {Target[]} */
  const selected = [];
  for (let from = 0; from < ids.length; from += MAX_IDS_PER_REQUEST) {
    const images = await readForEditing(collection, ids.slice(from, from + MAX_IDS_PER_REQUEST), { signal });
    selected.push(...images.map(toTarget));
  }

  const files = [...new Set(compact(selected.map(({ file }) => file)))];
  const selectedIds = new Set(ids);
  /** @type {Target[]} */
  const otherParts = [];
  for (let from = 0; from < files.length; from += FILES_PER_REQUEST) {
    const batch = files.slice(from, from + FILES_PER_REQUEST);
    const prefixes = batch.map((file) => ({ text: 'id begins with $prefix', parameters: { prefix: `${file}#` } }));
    const query = { filter: { any_of: [{ ids: batch }, ...prefixes] }, page_size: MAX_IDS_PER_REQUEST };
    let token = '';
    do {
      const page = await listImagesWithPost(collection, { ...query, page_token: token }, { signal });
      const parts = page.images.map(toTarget).filter(({ file = '' }) => batch.includes(file));
      otherParts.push(...parts.filter(({ id }) => !selectedIds.has(id)));
      token = page.next_page_token;
      if (otherParts.length > MAX_SELECTED) {
        const message = `These files have more than ${formatNumber(MAX_SELECTED)} frames and pages. Select fewer.`;
        throw new ApiError(message, { status: 400 });
      }
    } while (token);
  }
  return { selected, otherParts };
}

/**
 * Returns the edits that give `name` a value, or remove it, and how many existing values that replaces.
 * @param {Target[]} targets
 * @param {string} name
 * @param {Rest.Value | undefined} value
 */
function plan(targets, name, value) {
  const to = { [name]: value };
  const changed = targets.filter(({ attributes }) => !hasValues(attributes, to));
  const replaced = changed.filter(
    (image) => Object.hasOwn(image.attributes, name) || image.metadataNames.includes(name),
  );
  return {
    edits: changed.map(({ id, attributes }) => ({ id, from: pickValues(attributes, [name]), to })),
    replacedCount: replaced.length,
  };
}

/** @param {string} id */
const createInput = (id) =>
  el('input', { id, required: true, autocomplete: 'off', autocapitalize: 'off', spellcheck: false });

export class AttributeDialog {
  #collection = '';
  /** @type {string[]} */
  #ids = [];
  /** @type {Awaited<ReturnType<typeof loadTargets>> | null} */
  #loaded = null;
  #loadError = '';
  #changes = new BulkChanges();
  #query = new LiveQuery({
    load: (signal) => loadTargets(this.#collection, this.#ids, signal),
    onData: (loaded) => {
      this.#loaded = loaded;
      const names = new Set(loaded.selected.flatMap(({ attributes }) => Object.keys(attributes)));
      this.#names.replaceChildren(...[...names].slice(0, MAX_SUGGESTED_NAMES).map((value) => el('option', { value })));
      this.#render();
    },
    onError: (error) => {
      this.#loadError = error?.message ?? '';
      if (error) this.#loaded = null;
      this.#render();
    },
  });

  #title = el('h2', { id: 'set-title' });
  #nameInput = createInput('set-name');
  #names = el('datalist', { id: 'set-names' });
  #valueInput = createInput('set-value');
  #partsCheckbox = el('input', { id: 'set-parts', type: 'checkbox' });
  #partsText = el('span');
  #partsLabel = el('label', { className: 'checkbox' }, this.#partsCheckbox, this.#partsText);
  #note = el('p', { role: 'status' });
  #setButton = el('button', { className: 'primary', type: 'submit' }, 'Set');
  #removeButton = el('button', { id: 'remove-attribute', className: 'plain', onclick: () => this.#remove() });
  #dialog = el('dialog', { id: 'set-attribute', className: 'small', 'aria-labelledby': this.#title.id });

  constructor() {
    const cancelButton = el('button', { className: 'plain', onclick: () => this.#dialog.close() }, 'Cancel');
    const form = el(
      'form',
      { oninput: () => this.#render() },
      this.#title,
      el('label', { htmlFor: this.#nameInput.id }, 'Name'),
      this.#nameInput,
      this.#names,
      el('label', { htmlFor: this.#valueInput.id }, 'Value'),
      this.#valueInput,
      this.#partsLabel,
      this.#note,
      el('p', { className: 'actions' }, this.#setButton, this.#removeButton, cancelButton),
    );
    form.onsubmit = (event) => {
      event.preventDefault();
      this.#set();
    };

    this.#nameInput.setAttribute('list', this.#names.id);
    this.#dialog.onclose = () => {
      if (!this.#dialog.open) this.#query.stop();
    };
    this.#dialog.append(form);
    document.body.append(this.#dialog);
  }

  /** @param {boolean} selectsWholeFiles Whether a selected tile stands for a whole video or document. */
  open(selectsWholeFiles) {
    this.#collection = nonNull(catalog.name);
    this.#ids = selection.ids;
    this.#loaded = null;
    this.#loadError = '';
    this.#partsCheckbox.checked = selectsWholeFiles;
    this.#render();
    this.#dialog.showModal();
    this.#query.start();
  }

  get #name() {
    return this.#nameInput.value.trim();
  }

  get #targets() {
    const { selected = [], otherParts = [] } = this.#loaded ?? {};
    return this.#partsCheckbox.checked ? [...selected, ...otherParts] : selected;
  }

  /** Returns what the Set button would do, and its description. There are no edits if the input is incomplete. */
  #planSet() {
    const name = this.#name;
    const text = this.#valueInput.value.trim();
    /** @param {string} note */
    const nothing = (note) => ({ edits: [], replacedCount: 0, note });
    if (!this.#loaded) return nothing(this.#loadError || 'Reading the current values…');
    if (!name || !text) return nothing('Enter text, a number, true, false, or a date such as 2024-05-01.');
    if (name.startsWith('omma.')) return nothing('Names that begin with “omma.” are reserved.');

    const { attribute_types: declaredTypes = {}, expiry_attribute: expiryAttribute } = catalog.info ?? {};
    const declaredType = Object.hasOwn(declaredTypes, name) ? declaredTypes[name] : undefined;
    const { value, label, types } = parseValue(text, declaredType);
    if (declaredType && !types.includes(declaredType)) {
      return nothing(`In this collection, ${name} must be ${DECLARED_TYPES[declaredType]}.`);
    }

    const targets = this.#targets;
    const { edits, replacedCount } = plan(targets, name, value);
    const unchangedCount = targets.length - edits.length;
    const sentences = [
      edits.length && `Stores ${label} “${formatValue(value)}” on ${pluralize(edits.length, 'image')}.`,
      replacedCount && `This replaces ${pluralize(replacedCount, 'existing value')}.`,
      unchangedCount && `${pluralize(unchangedCount, 'image has', 'images have')} this value already.`,
      name === expiryAttribute && 'The images expire at this time. After that, Undo cannot bring them back.',
    ];
    return { edits, replacedCount, note: compact(sentences).join(' ') };
  }

  #render() {
    const otherCount = this.#loaded?.otherParts.length ?? 0;
    const { edits, replacedCount, note } = this.#planSet();
    const removalCount = plan(this.#targets, this.#name, undefined).edits.length;

    setText(
      this.#title,
      `Set an attribute on ${pluralize(this.#loaded?.selected.length ?? this.#ids.length, 'image')}`,
    );
    this.#partsLabel.hidden = !otherCount;
    setText(this.#partsText, `Include ${pluralize(otherCount, 'other frame or page', 'other frames and pages')}`);
    setText(this.#note, note);
    this.#note.classList.toggle('replaces', replacedCount > 0);
    this.#setButton.disabled = !edits.length;
    this.#removeButton.hidden = !removalCount;
    setText(this.#removeButton, `Remove from ${pluralize(removalCount, 'image')}`);
  }

  #set() {
    const { edits, replacedCount } = this.#planSet();
    const replaced = replacedCount ? `, replacing ${pluralize(replacedCount, 'value')}` : '';
    this.#apply(edits, `Set ${this.#name} on ${pluralize(edits.length, 'image')}${replaced}.`);
  }

  #remove() {
    const { edits } = plan(this.#targets, this.#name, undefined);
    this.#apply(edits, `Removed ${this.#name} from ${pluralize(edits.length, 'image')}.`);
  }

  /**
   * @param {import('./attribute_edits.js').Edit[]} edits
   * @param {string} summary
   */
  async #apply(edits, summary) {
    if (!edits.length || !this.#dialog.open) return;
    const collection = this.#collection;
    const ids = this.#ids;
    this.#dialog.close();
    // Otherwise the next selection would add to this one, and the next change would affect both.
    selection.clear();

    const hasSucceeded = await this.#changes.apply(collection, this.#name, edits, summary);
    if (!hasSucceeded && !selection.size && collection === catalog.name) selection.add(ids);
  }
}
