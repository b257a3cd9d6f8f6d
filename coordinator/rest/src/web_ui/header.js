// The header, with the collection picker, the search box and the filter.
import { catalog } from './catalog.js';
import { countFiles } from './file_tiles.js';
import { FilterMenu } from './filter_menu.js';
import { LiveQuery } from './live.js';
import { selection } from './selection.js';
import { $, el, formatNumber, isTouchDevice, nonNull, pluralize, renderWithInlineCode, setText } from './ui.js';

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

/** @type {FilterMenu | undefined} */
let filterMenu;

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
 * The collection that the header shows, and that the selected images belong to.
 * @type {Maybe<string>}
 */
let shownCollection;
/** @type {Maybe<State>} */
let shownState;
/**
 * The numbers of files and of hidden copies, where a video or document counts once. Null until known.
 * @type {Awaited<ReturnType<typeof countFiles>> | null}
 */
let fileCounts = null;

const liveFileCount = new LiveQuery({
  load: (signal) => countFiles(nonNull(shownCollection), signal),
  onData: (counts) => {
    fileCounts = counts;
    showCount();
  },
});

function showCount() {
  const { filteredCount, results } = shownState ?? {};
  const { fileCount, hiddenCount } = fileCounts ?? {};
  // A filtered search, and a listing of frames or pages, count every frame and page.
  const countsFiles = catalog.info && fileCount && (filteredCount === undefined || results?.hasWholeFiles);
  const total = countsFiles ? nonNull(fileCount) : catalog.info?.image_count;
  const prefix = filteredCount === undefined ? '' : `${formatNumber(filteredCount)} of `;
  const suffix = hiddenCount && !prefix ? `, ${formatNumber(hiddenCount)} hidden` : '';
  setText($('#count'), total === undefined ? '' : prefix + pluralize(total, countsFiles ? 'file' : 'image') + suffix);
}

/**
 * Updates the collection picker and the count, and hides the search box if there is nothing to search.
 * @param {Maybe<State>} [state] The search or listing that is shown, if any.
 */
export function showCollectionPicker(state) {
  const { name: collection, info: current } = catalog;
  if (collection !== shownCollection || catalog.error?.status === 404) selection.clear();
  if (collection !== shownCollection) {
    shownCollection = collection;
    fileCounts = null;
    if (collection) liveFileCount.start();
    else liveFileCount.stop();
  }
  shownState = state;

  const names = (catalog.collections ?? []).map(({ name }) => name);
  // The open collection is not listed if it is an alias, or unavailable.
  if (collection && (current || names.length) && !names.includes(collection)) names.unshift(collection);
  $('#collection-picker').hidden = !names.length;
  for (const selector of ['#search-form', '#filter-form'])
    $(selector).hidden = current?.image_count === 0 || !collection;

  const picker = $('#collection');
  // Replacing the options closes an open dropdown, so do it only if they have changed.
  const shownNames = [...picker.options].map(({ value }) => value);
  if (names.join() !== shownNames.join()) {
    picker.replaceChildren(...names.map((name) => el('option', { value: name }, name)));
  }

  if (picker.value !== collection) picker.value = collection ?? '';
  showCount();
  updatePlaceholder(current);
}

/** @param {State} state */
export function showHeader(state) {
  const { filter, text } = state;
  showCollectionPicker(state);
  setInputValue($('#text'), text);
  setInputValue($('#filter'), filter);
  showFieldError('text');
  showFieldError('filter');
  filterMenu?.update();
}

/**
 * @param {Omit<import('./filter_menu.js').FilterActions, 'onInput'> & {
 *   selectCollection(collection: string): void,
 *   searchText(text: string): void,
 * }} actions
 */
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

  filterMenu = new FilterMenu({ ...filterActions, onInput: () => showFieldError('filter') });
  $('#collection').addEventListener('change', () => selectCollection($('#collection').value));
}
