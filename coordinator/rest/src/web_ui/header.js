// The header, with the collection picker, the search box and the filter.
import { nextFocusIndex } from './arrow_keys.js';
import { expandDateShorthand } from './dates.js';
import { selection } from './selection.js';
import {
  $,
  el,
  eventTarget,
  renderWithInlineCode,
  formatNumber,
  isTouchDevice,
  loadUiModule,
  pluralize,
} from './ui.js';

/**
 * The collections whose models do not support semantic text search, keyed by `modelsKey`.
 * @type {Set<string>}
 */
const collectionsWithoutTextEncoder = new Set();

/**
 * Returns a key that changes whenever a collection's models change.
 * @param {Partial<Rest.Collection>} collection
 */
const modelsKey = ({ name, fields = [] } = {}) => `${name} ${fields.map(({ id, state }) => id + state)}`;

/**
 * The filter suggestion menu, which is loaded on first use.
 * @type {ReturnType<typeof import('./facets.js').open> | undefined}
 */
let facetMenu;

async function loadFacetMenu() {
  facetMenu = /** @type {typeof import('./facets.js')} */ (await loadUiModule('facets')).open();
  return facetMenu;
}

/**
 * Returns a warning if the filter uses attributes that no image has, and an empty string otherwise.
 * @param {string} collection
 * @param {string} filter
 */
export const checkFilterAttributes = async (collection, filter) =>
  (await loadFacetMenu()).checkFilterAttributes(collection, filter);

/**
 * Shows an error below its field, `text` or `filter`. Without a message, clears the error.
 * @param {'text' | 'filter'} field
 */
export function showFieldError(field, message = '') {
  const element = $(`#${field}-error`);
  element.hidden = !message;
  element.replaceChildren(...renderWithInlineCode(message));
  $(`#${field}`).setAttribute('aria-invalid', `${Boolean(message)}`);
  if (message) $('#facets').hidden = true;
}

/**
 * Sets a field's value, unless the user is editing it. `defaultValue` is the last submitted or shown value.
 * @param {HTMLInputElement} field
 * @param {string} value
 */
function setInputValue(field, value) {
  if (field === document.activeElement && ![value, field.defaultValue].includes(field.value)) return;
  field.value = value;
  field.defaultValue = value;
}

/** @param {Rest.Collection} [collection] */
const updatePlaceholder = (collection) => {
  const defaultText = isTouchDevice() ? 'Search' : 'Search, or drop an image';
  const isKeywordOnly = collectionsWithoutTextEncoder.has(modelsKey(collection));
  $('#text').placeholder = isKeywordOnly ? 'Search names and keywords' : defaultText;
};

/**
 * Shows the error of a rejected text search.
 * @param {Rest.Collection | undefined} collection
 * @param {string} text
 * @param {CaughtError} error
 */
export function showTextSearchError(collection, text, error) {
  // Apart from these two reasons, a failed precondition is taken to mean that no model can embed text.
  const lacksTextEncoder =
    error.code === 'FAILED_PRECONDITION' && !['VECTOR_SPACE_MISMATCH', 'NOT_CALIBRATED'].includes(error.reason ?? '');
  if (lacksTextEncoder) collectionsWithoutTextEncoder.add(modelsKey(collection));
  setInputValue($('#text'), text);
  updatePlaceholder(collection);
  showFieldError('text', error.message);
}

/**
 * The collection that the currently selected images belong to.
 * @type {Maybe<string>}
 */
let selectionCollection;

/**
 * Updates the collection picker and the image count, and hides the search box if there is nothing to search.
 * @param {Rest.Collection[]} collections
 * @param {Maybe<string>} collection
 * @param {number} [filteredCount]
 */
export function showCollectionPicker(collections, collection, filteredCount) {
  if (collection !== selectionCollection) selection.clear();
  selectionCollection = collection;

  const current = collections.find(({ name }) => name === collection);
  const total = Number(current?.image_count ?? NaN);
  $('#collection-picker').hidden = !collections.length;
  for (const selector of ['#search-form', '#filter-form']) $(selector).hidden = total === 0 || !collections.length;

  const picker = $('#collection');
  // Replacing the options closes an open dropdown, so do it only if they have changed.
  const names = collections.map(({ name }) => name);
  const shownNames = [...picker.options].map(({ value }) => value);
  if (names.join() !== shownNames.join()) {
    picker.replaceChildren(...names.map((name) => el('option', { value: name }, name)));
  }

  picker.value = collection ?? '';

  const prefix = filteredCount === undefined ? '' : `${formatNumber(filteredCount)} of `;
  $('#count').textContent = Number.isNaN(total) ? '' : prefix + pluralize(total, 'image');
  updatePlaceholder(current);
}

/**
 * @param {Rest.Collection[]} collections
 * @param {State} state
 */
export function showHeader(collections, { collection, filter, text, filteredCount }) {
  showCollectionPicker(collections, collection, filteredCount);
  setInputValue($('#text'), text);
  setInputValue($('#filter'), filter);
  showFieldError('text');
  showFieldError('filter');
}

/**
 * @typedef {object} FilterActions
 * @property {(filter: string) => unknown} setFilter
 * @property {() => {
 *   collectionInfo?: Rest.Collection,
 *   state: LoadedState | null,
 *   ids: string[],
 * }} getFacetContext
 * @property {(name: string) => Promise<void>} setCaption
 */

/**
 * Moves the focus from the filter field into its suggestions, or between them. Returns whether it handled the key.
 * @param {KeyboardEvent} event
 */
function moveSuggestionFocus(event) {
  /** @type {HTMLElement[]} */
  const buttons = [...$('#facets').querySelectorAll('button')];
  const index = buttons.indexOf(eventTarget(event));
  if (index < 0 && event.key !== 'ArrowDown') return false;

  const getRect = (/** @type {number} */ i) => buttons[i].getBoundingClientRect();
  const next = index < 0 ? 0 : nextFocusIndex(event.key, index, buttons.length, getRect);
  if (next === null) return false;
  if (next === index && event.key === 'ArrowUp') $('#filter').focus();
  else buttons[next]?.focus();
  return true;
}

/** @param {FilterActions} filterActions */
function initFilter({ setFilter, getFacetContext, setCaption }) {
  const form = $('#filter-form');
  const field = $('#filter');
  const facets = $('#facets');
  const apply = async () => {
    field.value = expandDateShorthand(field.value);
    field.defaultValue = field.value;
    await setFilter(field.value.trim());
    if (form.contains(document.activeElement)) loadSuggestions();
  };

  /** @param {string} filter */
  const applyFilter = (filter) => {
    field.value = filter;
    apply();
  };

  form.addEventListener('submit', (event) => {
    event.preventDefault();
    // Enter selects the first suggestion.
    const first = $('#facets.autocomplete:not([hidden]) button');
    if (first) first.click();
    else apply();
  });

  /** @type {import('./facets.js').Facet[]} */
  let loadedFacets = [];
  // Keeps a late response from reopening a menu that the user has closed.
  let isDismissed = false;
  const renderSuggestions = () => {
    if (isDismissed || !facetMenu || !form.contains(document.activeElement) || !$('#filter-error').hidden) return;
    // The button that has the focus is about to be replaced.
    if (facets.contains(document.activeElement)) field.focus();
    facetMenu.showFacets(facets, loadedFacets, field, {
      applyFilter,
      captionAttribute: getFacetContext().state?.captionAttribute,
      setCaption: (name) => setCaption(name).then(loadSuggestions),
    });
    facets.hidden = false;
  };

  const openSuggestions = () => {
    isDismissed = false;
    renderSuggestions();
  };

  const loadSuggestions = async () => {
    const { loadFacets } = await loadFacetMenu();
    const { collectionInfo, ids, state } = getFacetContext();
    // If nothing matches, keep the previous suggestions so that the user can pick another value.
    const newFacets =
      collectionInfo && state && ids.length ? await loadFacets(collectionInfo, ids, state) : loadedFacets;
    // Discard the suggestions if the search or the filter has changed while they were loading.
    if (state?.key !== getFacetContext().state?.key) {
      if (form.contains(document.activeElement)) loadSuggestions();
      return;
    }
    loadedFacets = newFacets;
    renderSuggestions();
  };

  field.addEventListener('input', () => {
    showFieldError('filter');
    openSuggestions();
    if (!field.value) apply();
  });

  field.addEventListener('click', () => {
    if (isDismissed) openSuggestions();
  });
  field.addEventListener('focus', ({ relatedTarget }) => {
    if (facets.contains(/** @type {Node | null} */ (relatedTarget))) return;
    isDismissed = false;
    loadSuggestions();
  });
  // Keep the focus in the field when a suggestion is clicked, so that the menu stays open.
  facets.addEventListener('pointerdown', (event) => event.preventDefault());
  form.addEventListener('focusout', ({ relatedTarget }) => {
    if (form.contains(/** @type {Node | null} */ (relatedTarget))) return;
    facets.hidden = true;
    if (field.value !== field.defaultValue) apply();
  });

  form.addEventListener('keydown', (event) => {
    // Tab closes the menu before the browser moves the focus, so that it skips the suggestions.
    if (['Escape', 'Tab'].includes(event.key)) {
      event.stopPropagation();
      field.focus();
      isDismissed = true;
      facets.hidden = true;
      return;
    }
    if (event.key === 'ArrowDown' && facets.hidden) openSuggestions();
    if (moveSuggestionFocus(event)) event.preventDefault();
  });
}

/** @param {FilterActions & { selectCollection(collection: string): void, searchText(text: string): void }} actions */
export function initHeader({ selectCollection, searchText, ...filterActions }) {
  const field = $('#text');
  $('#search-form').addEventListener('submit', (event) => {
    event.preventDefault();
    field.defaultValue = field.value;
    searchText(field.value.trim());
    // Dismiss the on-screen keyboard, which would cover the results.
    if (isTouchDevice()) field.blur();
  });

  field.addEventListener('input', () => showFieldError('text'));
  field.addEventListener('search', () => {
    if (!field.value) searchText('');
  });
  field.addEventListener('keydown', (event) => {
    const tileButton = event.key === 'ArrowDown' && $('.tile-button[tabindex="0"]');
    if (!tileButton) return;
    event.preventDefault();
    tileButton.focus();
  });

  initFilter(filterActions);
  $('#collection').addEventListener('change', () => selectCollection($('#collection').value));
}
