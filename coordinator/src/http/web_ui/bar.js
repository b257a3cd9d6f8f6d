// The bar at the top: the collection, the words, the filter.
import { withPeriods } from './dates.js';
import { selection } from './selection.js';
import { $, byTouch, count, el, loadView, plural, withCommands } from './ui.js';

/** Collections whose models have refused a search by words. One with other models may take them. @type {Set<string>} */
const wordless = new Set();
/** @param {Partial<Rest.Collection>} collection */
const withModels = ({ name, fields = [] } = {}) => `${name} ${fields.map(({ id, state }) => id + state)}`;

/** The suggestions for the filter, once their script is loaded. @type {ReturnType<typeof import('./facets.js').open> | undefined} */
let menu;
async function loadMenu() {
  menu = /** @type {typeof import('./facets.js')} */ (await loadView('facets')).open();
  return menu;
}

/** A message if the filter names attributes that no picture has; else empty.
 * @param {string} collection @param {string} filter */
export const misspelled = async (collection, filter) => (await loadMenu()).misspelled(collection, filter);

/** Shows an error below its field, `text` or `filter`.
 * @param {'text' | 'filter'} field */
export function fieldError(field, message = '') {
  const place = $(`#${field}-error`);
  place.hidden = !message;
  place.replaceChildren(...withCommands(message));
  $(`#${field}`).setAttribute('aria-invalid', `${Boolean(message)}`);
  if (message) $('#facets').hidden = true;
}

/** Sets a field's value, unless the user is editing it. `defaultValue` is the last submitted or shown value.
 * @param {HTMLInputElement} field @param {string} value */
function fill(field, value) {
  if (field === document.activeElement && ![value, field.defaultValue].includes(field.value)) return;
  field.value = value;
  field.defaultValue = value;
}

/** @param {Rest.Collection} [collection] */
const invite = (collection) => {
  $('#text').placeholder = wordless.has(withModels(collection)) ? 'Names and keywords only' : byTouch() ? 'Describe or name it' : 'Describe or name it, or drop a picture';
};

/** Shows that the server has refused a search by words. `collection` is as the server describes it.
 * @param {Rest.Collection | undefined} collection @param {string} text @param {Problem} error */
export function refuseWords(collection, text, error) {
  const none = error.code === 'FAILED_PRECONDITION' && !['VECTOR_SPACE_MISMATCH', 'NOT_CALIBRATED'].includes(error.reason ?? '');
  if (none) wordless.add(withModels(collection));
  fill($('#text'), text);
  invite(collection);
  fieldError('text', error.message);
}

/** The collection that the selected pictures are in. @type {Maybe<string>} */
let placed;

/** Shows the collections, and what is known of the chosen one. `passed`: how many of its pictures pass the filter.
 * @param {Rest.Collection[]} known @param {Maybe<string>} collection @param {number} [passed] */
export function showPlace(known, collection, passed) {
  if (collection !== placed) selection.clear();
  placed = collection;
  const chosen = known.find(({ name }) => name === collection);
  const total = Number(chosen?.image_count ?? NaN);
  $('#place').hidden = !known.length;
  for (const part of ['#ask', '#only', '#to-map', '#to-duplicates']) $(part).hidden = total === 0 || !known.length;
  $('#to-events').hidden = !known.length;
  const list = $('#collection');
  // Replacing the options would close an open list.
  if (`${known.map(({ name }) => name)}` !== `${[...list.options].map(({ value }) => value)}`) list.replaceChildren(...known.map(({ name }) => el('option', { value: name }, name)));
  list.value = collection ?? '';
  $('#count').textContent = Number.isNaN(total) ? '' : `${passed === undefined ? '' : `${count(passed)} of `}${plural(total, 'picture')}`;
  invite(chosen);
}

/** @param {Rest.Collection[]} known @param {State} state */
export function showBar(known, { collection, filter, text, passed }) {
  showPlace(known, collection, passed);
  fill($('#text'), text);
  fill($('#filter'), filter);
  fieldError('text');
  fieldError('filter');
}

/**
 * @typedef {object} Filtering
 * @property {(filter: string) => unknown} narrow
 * @property {() => { info?: Rest.Collection, filter: string, captioned?: string, ids: string[] }} sample
 * @property {(name: string) => Promise<void>} caption
 */

/** @param {Filtering} filtering */
function startFilter({ narrow, sample, caption }) {
  const [form, field, facets] = [$('#only'), $('#filter'), $('#facets')];
  const apply = async () => {
    field.value = withPeriods(field.value);
    field.defaultValue = field.value;
    await narrow(field.value.trim());
    if (form.contains(document.activeElement)) offer();
  };
  /** @param {string} filter */
  const write = (filter) => {
    field.value = filter;
    apply();
  };
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    // Enter selects the first suggestion.
    const first = $('#facets.typed:not([hidden]) button');
    if (first) first.click();
    else apply();
  });
  /** @type {import('./facets.js').Facet[]} */
  let found = [];
  const draw = () => {
    if (!menu || !form.contains(document.activeElement) || !$('#filter-error').hidden) return;
    // The button that has the focus is about to be replaced.
    if (facets.contains(document.activeElement)) field.focus();
    menu.showFacets(facets, found, field, { write, captioned: sample().captioned, caption: (name) => caption(name).then(offer) });
    facets.hidden = false;
  };
  const offer = async () => {
    const { facetsOf } = await loadMenu();
    const { info, ids, filter } = sample();
    // Without pictures, the earlier values lead back to some.
    const fresh = info && ids.length ? await facetsOf(info, ids, filter) : found;
    if (filter !== sample().filter) return;
    found = fresh;
    draw();
  };
  field.addEventListener('input', () => {
    fieldError('filter');
    draw();
    if (!field.value) apply();
  });
  field.addEventListener('focus', offer);
  // The field keeps the focus after a click on a value, so that the values stay visible.
  facets.addEventListener('pointerdown', (event) => event.preventDefault());
  form.addEventListener('focusout', ({ relatedTarget }) => {
    if (form.contains(/** @type {Node | null} */ (relatedTarget))) return;
    facets.hidden = true;
    if (field.value !== field.defaultValue) apply();
  });
  form.addEventListener('keydown', ({ key }) => key === 'Escape' && /** @type {HTMLElement} */ (document.activeElement).blur());
}

/** @param {Filtering & { choose(collection: string): void, ask(text: string): void }} actions */
export function startBar({ choose, ask, ...filtering }) {
  const field = $('#text');
  $('#ask').addEventListener('submit', (event) => {
    event.preventDefault();
    field.defaultValue = field.value;
    ask(field.value.trim());
    // Hides the keyboard of a phone, which would cover the pictures.
    if (byTouch()) field.blur();
  });
  field.addEventListener('input', () => fieldError('text'));
  field.addEventListener('search', () => field.value || ask(''));
  field.addEventListener('keydown', (event) => {
    const hit = event.key === 'ArrowDown' && $('.show[tabindex="0"]');
    if (!hit) return;
    event.preventDefault();
    hit.focus();
  });
  startFilter(filtering);
  $('#collection').addEventListener('change', () => choose($('#collection').value));
}
