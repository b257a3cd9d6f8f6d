// The search panel. It shows a drop prompt, the query image with its crop frame, or a summary bar above the results.
import { auth } from './api.js';
import { partsNoun } from './attributes.js';
import { CropFrame } from './crop.js';
import { createDuplicateHint } from './duplicate_hint.js';
import { openFilePicker } from './image_input.js';
import { createModelSelect, describeIncompleteResults } from './models.js';
import { createSortSelect } from './order.js';
import { getThumbnail } from './thumbnails.js';
import {
  $,
  announce,
  compact,
  copyToClipboard,
  el,
  formatList,
  formatNumber,
  isTouchDevice,
  loadUiModule,
  nonNull,
  pluralize,
  renderWithInlineCode,
} from './ui.js';

/** The default endpoint of the CLI. */
const DEFAULT_ENDPOINT = 'http://127.0.0.1:7700';

/** The maximum number of "more like this" and "less like this" examples that each get their own chip. */
const MAX_CHIPS = 8;
const MIN_ASPECT_RATIO = 0.5;
const MAX_ASPECT_RATIO = 3;
const CROP_HINT = 'Drag the corners to crop';

/**
 * Builds an `omma` command line that targets this server.
 * @param {...Maybe<string | false>} args
 */
export function cliCommand(...args) {
  const endpoint = $('meta[name=endpoint]').content;
  return ['omma', ...args, endpoint !== DEFAULT_ENDPOINT && `--endpoint ${endpoint}`].filter(Boolean).join(' ');
}

const cornerHandles = () => ['nw', 'ne', 'sw', 'se'].map((name) => el('i', { className: name, 'data-corner': name }));

/**
 * @param {string} text
 * @param {() => void} onclick
 */
const button = (text, onclick, className = 'plain') => el('button', { className, onclick }, text);

/** Opens the filter's menu. The Tab key skips this button, because it already stops at the filter itself. */
const filterButton = () =>
  Object.assign(
    button('Filter results', () => $('#filter').focus()),
    { id: 'open-filters', tabIndex: -1 },
  );

const notice = () => el('p', { id: 'notice', role: 'alert', hidden: true });

export function showNotice(message = '') {
  const element = $('#notice');
  if (!element) return;
  element.hidden = !message;
  element.replaceChildren(...renderWithInlineCode(message));
}

/**
 * Prompts the user to drop an image, or shows why the last one could not be read.
 * @param {HTMLElement} panel
 * @param {Partial<State> & { hasImages?: boolean, isLoading?: boolean }} options
 */
export function showDropPrompt(panel, { collection, hasImages, filter, imageError, isLoading }) {
  panel.className = hasImages || isLoading ? 'prompt' : 'prompt centered';
  const isTouch = isTouchDevice();
  const scope = hasImages ? ` in ${collection}${filter ? ' that match the filter' : ''}` : '';
  panel.replaceChildren(
    el(
      'div',
      { className: 'placeholder' },
      ...cornerHandles(),
      ...(imageError
        ? [el('h2', {}, 'This image cannot be read'), el('p', { className: 'hint', role: 'alert' }, imageError)]
        : [
            el('h2', {}, isTouch ? 'Search by image' : 'Drop an image here'),
            el('p', {}, `Find similar images${scope}.`),
          ]),
      button(isTouch ? 'Take or choose a photo' : 'Choose an image', openFilePicker, 'primary'),
      hasImages &&
        el('p', { className: 'hint' }, `You can also type a search, or ${isTouch ? 'tap' : 'click'} any image.`),
    ),
    notice(),
  );
  if (filter && !hasImages) showNotice('No images match the filter.');
}

/**
 * Shows a compact bar with a hint and the sort control, above a timeline or a sorted listing.
 * @param {HTMLElement} panel
 * @param {Child} sortControl
 */
function showBrowseBar(panel, sortControl) {
  panel.className = 'strip browse';
  const hint = isTouchDevice()
    ? 'Touch and hold to select.'
    : 'Drop an image anywhere to find similar ones, or type a search above.';
  panel.replaceChildren(
    el('p', { className: 'summary' }, hint),
    notice(),
    el('p', { className: 'actions' }, sortControl),
  );
}

/**
 * Shows the panel for browsing a collection without a query.
 * @param {HTMLElement} panel
 * @param {LoadedState} state
 * @param {(change: Partial<State>) => Promise<void>} refine
 */
export function showBrowsing(panel, state, refine) {
  const { collection, filter, imageError, results } = state;
  // If the images are shown as a timeline, the results have a histogram in `dates` instead of `hits`.
  const hasImages = Boolean(results.dates || results.hits.length);
  const sortControl =
    hasImages && createSortSelect(state, { isSearch: false }, (newOrder) => refine({ order: newOrder }));
  if (hasImages && (results.dates || state.order)) {
    showBrowseBar(panel, sortControl);
    if (imageError) showNotice(`This image cannot be read. ${imageError}`);
  } else {
    showDropPrompt(panel, { collection, hasImages, filter, imageError });
    if (sortControl) $('.placeholder', panel).append(el('div', { className: 'actions' }, sortControl));
  }
  const coverageNote = describeIncompleteResults(state);
  if (coverageNote && !imageError) showNotice(coverageNote);
}

/**
 * Explains how to add images to an empty collection.
 * @param {HTMLElement} panel
 * @param {Maybe<string>} name
 */
export function showEmptyCollection(panel, name) {
  const command = cliCommand('index ~/Pictures', (name ?? 'photos') !== 'photos' && `--collection ${name}`);
  panel.className = 'prompt centered empty';
  panel.replaceChildren(
    el('p', { className: 'lead indexing-note' }, 'Your images will appear here as they are indexed.'),
    el('h2', {}, name ? `No images in ${name} yet` : 'No images yet'),
    el('p', {}, 'To index a folder, run this command on the machine where Omma is running.'),
    el(
      'p',
      { className: 'command' },
      el('code', {}, command),
      button('Copy', () => copyToClipboard(command)),
    ),
    el(
      'div',
      { className: 'placeholder' },
      ...cornerHandles(),
      el('h2', {}, isTouchDevice() ? 'Or upload a few images' : 'Or drop images here'),
      el('p', {}, 'Uploaded images are searchable immediately.'),
      button('Choose images', openFilePicker, 'primary'),
    ),
    notice(),
  );
}

/**
 * Returns the elements for the query image with its crop frame, and for the crop hint below it.
 * @param {HTMLElement} panel
 * @param {Query} query
 * @param {State} state
 * @param {(crop: Maybe<Crop>) => void} onCropChange
 */
function renderQueryImage(panel, query, state, onCropChange) {
  const { image, crop, collectionInfo } = state;
  const name = query.imageId ?? query.name;
  const container = el('div', { className: 'query-image' });
  if (!image) {
    panel.style.setProperty('--ratio', '1.5');
    container.classList.add('no-thumbnail');
    container.append(el('b', {}, name));
    if (query.file) {
      container.append(el('p', {}, 'This browser cannot display this file, but Omma can search with it.'));
    }
    return [container];
  }

  /** @type {import('./query_objects.js').ObjectMarkers | undefined} */
  let objectMarkers;
  const setCrop = (/** @type {Maybe<Crop>} */ newCrop) => {
    cropFrame.set(newCrop);
    objectMarkers?.showSelected(newCrop);
    resetButton.hidden = !newCrop;
    onCropChange(newCrop);
  };
  const resetButton = button('Reset crop', () => {
    setCrop(null);
    cropFrame.frame.focus({ preventScroll: true });
  });
  resetButton.id = 'reset-crop';
  resetButton.hidden = !crop;
  image.alt = query.imageId ?? 'Your image';
  image.draggable = false;
  panel.style.setProperty(
    '--ratio',
    `${Math.min(MAX_ASPECT_RATIO, Math.max(MIN_ASPECT_RATIO, image.naturalWidth / image.naturalHeight))}`,
  );
  container.append(
    image,
    el(
      'div',
      {
        className: 'frame',
        tabIndex: 0,
        role: 'application',
        'aria-label': 'Crop area. Use the arrow keys to move it, and hold Shift to resize it.',
      },
      ...cornerHandles(),
    ),
  );

  const cropFrame = new CropFrame(container, setCrop);
  cropFrame.set(crop);
  // The server crops a stored image from its thumbnail. A cross-origin image has no thumbnail, so disable cropping.
  if (image.isCrossOrigin) container.classList.add('no-crop');

  const hint = !image.isCrossOrigin && el('span', {}, CROP_HINT);
  if (hint && collectionInfo?.fields.some(({ source, model }) => source === 'objects' && model)) {
    markObjects(container, hint, state, setCrop).then((markers) => {
      objectMarkers = markers;
      objectMarkers?.showSelected(cropFrame.crop);
    });
  }
  return [container, el('p', { className: 'actions crop-hint' }, hint, resetButton)];
}

/**
 * Detects the objects in the query image, and marks them in `container`. Reports the progress in `hint`.
 * @param {HTMLElement} container
 * @param {HTMLElement} hint
 * @param {State} state
 * @param {(crop: Maybe<Crop>) => void} setCrop
 */
async function markObjects(container, hint, state, setCrop) {
  hint.textContent = 'Looking for objects…';
  try {
    const module = /** @type {typeof import('./query_objects.js')} */ (await loadUiModule('query_objects'));
    const objects = await module.findObjects(state);
    hint.textContent = objects.length ? 'Select an object, or drag to crop' : CROP_HINT;
    return new module.ObjectMarkers(container, objects, setCrop);
  } catch (error) {
    hint.textContent = CROP_HINT;
    if (container.isConnected) showNotice(`Objects could not be detected. ${/** @type {Error} */ (error).message}`);
    return undefined;
  }
}

/**
 * @param {string} sign
 * @param {Child} content
 * @param {string} name
 * @param {() => void} onclick
 */
function chip(sign, content, name, onclick) {
  const label = `Remove ${name}`;
  return el(
    'li',
    {},
    el(
      'button',
      { className: 'chip', title: label, 'aria-label': label, onclick },
      sign && el('b', {}, sign),
      content,
      '×',
    ),
  );
}

/**
 * @param {string} collection
 * @param {string} id
 */
function chipThumbnail(collection, id) {
  const thumbnail = getThumbnail(collection, id);
  const element = el('img', { alt: '' });
  thumbnail.ready.then(() => {
    if (thumbnail.isMissing) element.replaceWith(el('span', {}, id));
    else element.src = thumbnail.image.src;
  });
  return element;
}

/**
 * Shows the current query and its options. `refine` repeats the search with the given changes.
 * @param {HTMLElement} panel
 * @param {LoadedState} state
 * @param {Rest.Collection | undefined} collectionInfo
 * @param {{
 *   onCropChange(crop: Maybe<Crop>): void,
 *   refine(change: Partial<State>): Promise<void>,
 *   clear(): void,
 * }} actions
 */
export function showQuery(panel, state, collectionInfo, { onCropChange, refine, clear }) {
  const { collection, query, text, feedback, goodMatchesOnly, hideDuplicates, results } = state;
  panel.className = query ? 'query' : 'strip';
  const [queryImage, cropHint] = query ? renderQueryImage(panel, query, state, onCropChange) : [];

  const showEachChip = feedback.length <= MAX_CHIPS;
  const chips = (showEachChip ? feedback : []).map((example) =>
    chip(
      example.direction === 'more' ? '+' : '−',
      chipThumbnail(nonNull(collection), example.id),
      `${example.direction} like ${example.id}`,
      () => refine({ feedback: feedback.filter((item) => item !== example) }),
    ),
  );

  if (!showEachChip) {
    chips.push(
      chip('', el('span', {}, `Similar to ${pluralize(feedback.length, 'image')}`), 'the example images', () =>
        refine({ feedback: [] }),
      ),
    );
  }
  if (text && (query || feedback.length)) {
    chips.unshift(chip('', el('span', {}, text), text, () => refine({ text: '' })));
  }

  // The server cut the date and the negation out of the search text. Removing a chip searches for the other parts.
  const { date = '', negation = '', text: subject = '' } = results.parsed_query ?? {};
  /** @param {string} part */
  const searchWith = (part) => () => refine({ text: `${subject} ${part}`.trim() });
  if (date) chips.push(chip('', el('span', {}, `Taken: ${date}`), 'the date', searchWith(negation)));
  if (negation) chips.push(chip('', el('span', {}, negation), 'the negation', searchWith(date)));

  panel.replaceChildren(
    ...compact([
      queryImage,
      el('p', { className: 'summary' }, el('strong', { id: 'summary' }), ' ', el('span', { id: 'summary-detail' })),
      el('p', { id: 'coverage-note', hidden: true }),
      chips.length && el('ul', { className: 'chips', 'aria-label': 'Search refinements' }, ...chips),
      notice(),
      el('p', { id: 'model-hint', hidden: true }),
      cropHint,
      el(
        'p',
        { className: 'actions' },
        filterButton(),
        createModelSelect(collectionInfo, state, (models) => refine({ models })),
        createSortSelect(state, { isSearch: true }, (order) => refine({ order })),
        (goodMatchesOnly || results.hits[0]?.relevance != null) &&
          el(
            'label',
            {},
            el('input', {
              id: 'good-matches',
              type: 'checkbox',
              checked: goodMatchesOnly,
              onchange: () => refine({ goodMatchesOnly: !goodMatchesOnly }),
            }),
            'Good matches only',
          ),
        el(
          'label',
          // Credentials with a namespace cannot see duplicate groups.
          { title: 'Show one image from each group of duplicates', hidden: Boolean(auth.namespace) && !hideDuplicates },
          el('input', {
            id: 'hide-duplicates',
            type: 'checkbox',
            checked: hideDuplicates,
            onchange: () => refine({ hideDuplicates: !hideDuplicates }),
          }),
          'Hide duplicates',
        ),
        hideDuplicates && createDuplicateHint(nonNull(collection)),
        button('Clear search', clear),
      ),
    ]),
  );
}

/**
 * Returns the headline of the result summary.
 * @param {LoadedState} state
 * @param {number} hitCount The number of hits, including poor matches.
 * @param {number} resultCount The number of good matches, or `hitCount` if that is unknown.
 * @param {number} verifiedCount The number of hits that passed geometric verification.
 */
function summaryTitle({ goodMatchesOnly, results }, hitCount, resultCount, verifiedCount) {
  // Hits that passed geometric verification contain the query image, even if they look different overall.
  if (verifiedCount) return `Found in ${pluralize(verifiedCount, 'image')}`;
  if (results.hasPossibleMatches) return pluralize(resultCount, 'possible match', 'possible matches');
  // If even the last hit is a good match, the next page probably has more.
  if (resultCount && resultCount === hitCount && results.next_page_token)
    return `${formatNumber(resultCount)}+ results`;
  if (resultCount) return pluralize(resultCount, 'result');
  // Relevance is an estimate, so a low one does not prove that a hit is wrong.
  if (hitCount) return 'Closest results';
  return goodMatchesOnly ? 'No good matches' : 'No results';
}

/**
 * Shows the summary above the results. `goodMatchCount` is the number of good matches, if known.
 * @param {LoadedState} state
 * @param {number} hitCount
 * @param {number | undefined} goodMatchCount
 * @param {Partial<Rest.Collection>} collectionInfo
 */
export function showSummary(state, hitCount, goodMatchCount, collectionInfo = {}) {
  const { filter, goodMatchesOnly, results, filteredCount } = state;
  // Images that have no embedding in the searched field were not searched, and are left out of the total.
  const unindexedCount = results.fields?.length === 1 ? (results.missing_counts?.[results.fields[0]] ?? 0) : 0;
  const total = filteredCount ?? Number(collectionInfo.image_count) - unindexedCount;
  const { coverage, timings, unknown_words: unknownWords } = results;
  const resultCount = goodMatchCount ?? hitCount;
  const verifiedCount = results.hits.filter((hit) => hit.verified).length;
  const title = summaryTitle(state, hitCount, resultCount, verifiedCount);

  const latency = timings?.total ? ` (${Math.max(1, Math.round(timings.total * 1000))} ms)` : '';
  // The header counts files, but a search compares each of their parts.
  const unit = partsNoun(state.attributes);
  let detail = '';
  // If the model knows none of the query's words, no shard group is searched.
  const wasSearched = coverage?.total_groups || !unknownWords;
  if (wasSearched) {
    if (!hitCount && goodMatchesOnly) detail = 'Uncheck “Good matches only” to see the closest results.';
    else if (!hitCount && filter) detail = 'No images match the filter.';
    else if (total > 0) detail = `out of ${formatNumber(total)}${unit ? ` ${unit}` : ''}${latency}`;
  }
  if (coverage && coverage.successful_groups < coverage.total_groups) {
    detail += '. Part of the cluster did not respond, so results may be incomplete.';
  }

  const isDetailSentence = /^[A-Z]/.test(detail);
  nonNull($('#summary')).textContent = isDetailSentence ? `${title}.` : title;
  $('#summary-detail').textContent = detail;

  const coverageNote = describeIncompleteResults(state);
  Object.assign($('#coverage-note'), { textContent: coverageNote, hidden: !coverageNote });
  const { date, negation } = results.parsed_query ?? {};
  if (date && !hitCount) {
    showNotice(`No results for the date ${date}. To search for it as text, put it in quotes: "${date}".`);
  } else if (negation && !hitCount) {
    showNotice(`No results. To search for the negation as text, put it in quotes: "${negation}".`);
  } else if (unknownWords?.length) {
    const words = formatList(unknownWords.map((word) => `“${word}”`));
    showNotice(`The model does not recognize ${words}${hitCount ? ', which only keyword search can match' : ''}.`);
  }
  announce(`${title}. ${pluralize(hitCount, 'image')} shown. ${coverageNote}`);
}
