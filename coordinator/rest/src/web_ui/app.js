// The application controller. It keeps the UI in sync with the URL, and caches earlier states for the Back button.
//
// A state describes one search or listing: its collection, query and filter, and its results once they have loaded.
import { showActivities } from './activities.js';
import { keepTrying } from './api.js';
import { catalog, fingerprint } from './catalog.js';
import { ClusterView } from './cluster.js';
import { coalesceCalls } from './coalesce.js';
import { initShortcuts } from './dialogs.js';
import { ignoreDoubleClicks } from './double_click.js';
import { showImageError, showRequestError } from './errors.js';
import { findFilterProblem } from './filter_text.js';
import { fileOf } from './file_tiles.js';
import { focusContent, restoreLostFocus } from './focus.js';
import { Gallery } from './gallery.js';
import { initHeader, showCollectionPicker, showFieldError, showHeader, showTextSearchError } from './header.js';
import { initImageInput, openFilePicker } from './image_input.js';
import { JobBanner } from './jobs.js';
import { LiveQuery, dataVersion } from './live.js';
import { showModelHint } from './model_hint.js';
import { describeModelFallback } from './models.js';
import { sortAttribute } from './order.js';
import { showBrowsing, showDropPrompt, showEmptyCollection, showNotice, showQuery, showSummary } from './panel.js';
import { isUnavailable, showProblems } from './problems.js';
import { createState, fetchResults, hasQuery, isMatch } from './query.js';
import { hitsKey, loadState, reloadState, untilUndisturbed } from './refresh.js';
import { buildUrl, parseRoute } from './route.js';
import { initSelectionBar } from './selection.js';
import { initTabs, showCurrentTab } from './tabs.js';
import { onImageChange } from './thumbnails.js';
import { $, loadUiModule, nonNull, showToast, withViewTransition } from './ui.js';
import { availability, openCollection } from './url_collection.js';
import { Viewer } from './viewer.js';

const MAX_CACHED_STATES = 60;
/** How long new results wait for their thumbnails while the user drags the crop frame. */
const CROP_THUMBNAIL_TIMEOUT_MS = 60;
const URL_UPDATE_DELAY_MS = 300;
const SLOW_SERVER_NOTICE_DELAY_MS = 1500;

/** @type {Record<string, string>} */
const VIEW_TITLES = { cluster: 'Status', duplicates: 'Duplicates', events: 'Alerts', labels: 'Labels', map: 'Map' };

const panel = $('#panel');
/**
 * The cached states, by the key that is stored in their browser history entry.
 * @type {Map<number | undefined, LoadedState>}
 */
const states = new Map();
/** @type {LoadedState | null} */
let currentState = null;
/**
 * The state whose results are being loaded.
 * @type {State | null}
 */
let pendingState = null;

const latestState = () => nonNull(pendingState ?? currentState);

/** Aborted when the user goes elsewhere, which cancels the navigation in progress. */
let navigation = new AbortController();
/**
 * The lazily loaded views, by name. Null until a view is first opened.
 * @type {Record<string, Promise<View | undefined> | null>}
 */
const lazyViews = { duplicates: null, events: null, labels: null, map: null };
/** Whether the current results were last shown on the map, which leaves the gallery empty. */
let areHitsOnMap = false;

const gallery = new Gallery(panel, {
  open: (hit) => openHit(hit.id),
  runAction: (action, hit, tile) => runAction(action, hit.id, $('img', tile)),
});

/**
 * The images of the lazily loaded view that was shown last, if it has any.
 * @type {ImageList | undefined}
 */
let viewImageList;
const activeImageList = () => ($('#search').hidden && viewImageList) || gallery.active;

const viewer = new Viewer($('#viewer'), {
  open: openHit,
  close: closeViewer,
  step: openAdjacentHit,
  runAction: async (action, id) => {
    if (parseRoute().view) await openView('search');
    runAction(action, id, viewer.image);
  },
});

const cluster = new ClusterView($('#cluster'), $('#status-link'));

const jobBanner = new JobBanner($('#job'));

/** Keeps the current results up to date while they are shown. */
const liveResults = new LiveQuery({
  load: async (signal) => {
    const state = nonNull(currentState);
    if (state.version === dataVersion()) return null;
    await untilUndisturbed(state, signal);
    const next = await reloadState(state, signal);
    await gallery.prepare(next, state);
    await untilUndisturbed(state, signal);
    return next;
  },
  onData: (next) => {
    if (next) replaceResults(next);
  },
  onError: (error) => {
    const state = nonNull(currentState);
    if (!error || error.isRetryable) return;
    if (error.isModelError && state.models.length) {
      navigate(state, { historyMode: 'replace' });
      return;
    }
    // The search can no longer be made, for example because its query image was deleted.
    replaceResults({ ...state, collectionInfo: catalog.info, results: { hits: [] } });
    showRequestError(error);
  },
});

/**
 * Cancels the navigation in progress and the reloads of the current results, and returns the signal for what follows.
 */
function beginNavigation() {
  navigation.abort();
  navigation = new AbortController();
  liveResults.stop();
  pendingState = null;
  document.body.classList.remove('busy');
  return navigation.signal;
}

/**
 * Gives a state its own entry in the browser history.
 * @param {LoadedState} state
 * @param {'push' | 'replace'} historyMode
 */
function remember(state, historyMode) {
  state.key = Math.random();
  states.set(state.key, state);
  if (states.size > MAX_CACHED_STATES) states.delete(states.keys().next().value);
  history[`${historyMode}State`](historyEntry(state), '', buildUrl(state));
}

/**
 * Loads the results for a new state, then updates the URL and renders them. The old results stay visible until then.
 * @param {Partial<State>} changes
 * @param {NavigateOptions} options
 * @returns {Promise<void>}
 */
async function navigate(
  changes,
  { historyMode = history.state?.isViewerEntry ? 'replace' : 'push', animateFrom = null, note = '' } = {},
) {
  const signal = beginNavigation();
  const state = createState(changes);
  pendingState = state;
  document.body.classList.add('busy');

  /** @type {LoadedState} */
  let next;
  try {
    await catalog.open(state.collection ?? null);
    signal.throwIfAborted();
    next = await keepTrying(() => loadState(state, signal), { signal, onRetry: showLoadError });
    // Update the URL before thumbnails load, because a history update takes 30 ms while they are loading.
    remember(next, historyMode);
    await keepTrying(() => gallery.prepare(next), { signal, onRetry: showLoadError });
  } catch (error) {
    if (signal.aborted) return;
    beginNavigation();
    return await recover(state, /** @type {CaughtError} */ (error), { historyMode, animateFrom });
  }

  document.body.classList.remove('busy');
  await withViewTransition(
    animateFrom?.isConnected ? animateFrom : null,
    () => signal.aborted || render(next),
    () => $('li:last-child img', panel) ?? $('.query-image img', panel),
  );
  if (note) showNotice(note);
}

/** @param {CaughtError} error */
function showLoadError(error) {
  if (!currentState) showDropPrompt(panel, { isLoading: true });
  showRequestError(error);
}

/**
 * Handles a search that the server has rejected: repeats it in a form that can succeed, or shows the error.
 * @param {State} state
 * @param {CaughtError} error
 * @param {NavigateOptions} options
 */
async function recover(state, error, options) {
  const { collection, filter, query, text } = state;
  // An uncalibrated model cannot tell good matches from poor ones, so repeat the search without that restriction.
  if (error.reason === 'NOT_CALIBRATED' && state.goodMatchesOnly) {
    return navigate({ ...state, goodMatchesOnly: false }, options);
  }
  // The selected models cannot run this query, so repeat it with the collection's default model.
  if (error.isModelError && state.models.length) {
    const note = describeModelFallback({ ...state, collectionInfo: catalog.info }, error);
    return navigate({ ...state, models: [] }, { ...options, note });
  }

  const isOtherCollection = collection !== currentState?.collection;
  const isQueryError = error.isClientError && !error.isFilterError;
  const imageError = error.isImageError && query?.file && !text ? `${query.name}: ${error.message}` : '';
  if (imageError && (isOtherCollection || !hasQuery(nonNull(currentState)))) {
    return navigate({ collection, filter, imageError }, { historyMode: 'replace' });
  }

  if (!isOtherCollection) liveResults.start();
  else if (hasQuery(state) && isQueryError) await navigate({ collection, filter }, options);
  else render({ ...createState({ collection, filter }), version: dataVersion(), results: { hits: [] } });

  if (imageError) showImageError(imageError);
  else if (text && isQueryError) showTextSearchError(catalog.info, text, error);
  else showRequestError(error);
}

/** @param {State | null} state */
const historyEntry = (state) => ({ key: state?.key, upload: Boolean(state?.query?.file) });

/** @param {LoadedState} state */
function render(state) {
  currentState = state;
  pendingState = null;
  viewer.close();
  showHeader(state);
  showTitle();
  keepingFocus(() => {
    showPanel(state);
    showHits(state, state.scroll ?? 0);
  });
  showFieldError('filter', findFilterProblem(state));
  // Results that were loaded just now may know of a change that the poll has not seen yet.
  if (catalog.jobs) catalog.refresh();
  liveResults.start();
}

/**
 * Replaces the current results with newer ones, and disturbs the user as little as possible.
 * @param {LoadedState} next
 */
function replaceResults(next) {
  const previous = nonNull(currentState);
  next.scroll = previous.scroll;
  currentState = next;
  if (states.has(next.key)) states.set(next.key, next);
  const hasSameCollection = fingerprint(next.collectionInfo) === fingerprint(previous.collectionInfo);
  const hasChanged = !hasSameCollection || hitsKey(next) !== hitsKey(previous);
  showCollectionPicker(next);
  if (!hasChanged && !next.results.dates) {
    next.results = previous.results;
    return;
  }

  keepingFocus(() => {
    // Replacing a menu would close it.
    if (hasChanged && !($('select:focus', panel) && next.collectionInfo?.image_count)) showPanel(next);
    showHits(next);
  });
  if (hasChanged && $('#filter').value === next.filter) showFieldError('filter', findFilterProblem(next));
}

/**
 * Runs `update`, and restores the keyboard focus if its element was replaced.
 * @param {() => void} update
 */
function keepingFocus(update) {
  const focused = nonNull(document.activeElement);
  update();
  if (focused.isConnected || document.activeElement !== document.body) return;
  (document.getElementById(focused.id) ?? $('.tile-button'))?.focus({ preventScroll: true });
}

/** @param {LoadedState} state */
function showPanel(state) {
  const { collection, collectionInfo } = state;
  const isCollectionEmpty = !collection || collectionInfo?.image_count === 0;
  // In an empty collection, the file picker uploads images instead of choosing one query image.
  $('#file').multiple = isCollectionEmpty;
  if (isCollectionEmpty) {
    showEmptyCollection(panel, collection);
  } else if (hasQuery(state)) {
    showQuery(panel, state, collectionInfo, { onCropChange: setCrop, refine, clear: () => newSearch() });
  } else {
    showBrowsing(panel, state, refine);
  }
}

/** Names the browser tab after the view that is shown, or after its search. */
function showTitle() {
  const { id } = $('main:not([hidden])');
  const { text, query } = currentState ?? {};
  const searchTitle = text || (query && `Similar to ${query.imageId ?? query.name}`);
  const title = id === 'search' ? searchTitle : VIEW_TITLES[id];
  document.title = title ? `${title} – Omma` : 'Omma';
}

/**
 * @param {LoadedState} state
 * @param {number | null} scroll
 */
function showHits(state, scroll = null) {
  const { collection, query, results } = state;
  const hits = query ? results.hits.filter(({ id }) => id !== query.imageId) : results.hits;
  // Relevance is a calibrated score from 0 to 1. It is absent when browsing, or if the model is not calibrated.
  const goodMatchCount = hits[0]?.relevance == null ? undefined : hits.filter((hit) => isMatch(hit, results)).length;
  if ($('#summary')) showSummary(state, hits.length, goodMatchCount, state.collectionInfo);
  showModelHint(state, catalog.info, catalog.activities);
  areHitsOnMap = Boolean(parseRoute().mapFragment);
  if (areHitsOnMap) {
    gallery.clear(nonNull(collection));
    updateLazyView('map', parseRoute());
    return;
  }

  const total = results.loadMore ? (state.filteredCount ?? state.collectionInfo?.image_count ?? 0) : 0;
  gallery.show(state, hits, {
    collection: nonNull(collection),
    captionAttribute: state.captionAttribute || sortAttribute(state),
    source: results,
    total,
    goodMatchCount,
    scroll,
  });
}

const searchWithCrop = coalesceCalls(async () => {
  const state = nonNull(currentState);
  const { signal } = navigation;
  const version = dataVersion();
  liveResults.stop();
  try {
    const results = await keepTrying(() => fetchResults(state, signal), { signal, onRetry: showRequestError });
    await gallery.grid.prepare(results.hits, nonNull(state.collection), CROP_THUMBNAIL_TIMEOUT_MS);
    signal.throwIfAborted();
    Object.assign(state, { results, version });
    showNotice();
    showHits(state);
  } finally {
    if (!signal.aborted) liveResults.start();
  }
}, showRequestError);

let urlUpdateTimer = 0;

/** @param {Maybe<Crop>} crop */
function setCrop(crop) {
  if (pendingState) return;
  // The first crop gets its own history entry, so that Back returns to the whole image.
  if (crop && !currentState?.crop) {
    currentState = { ...nonNull(currentState), crop };
    remember(currentState, 'push');
  }

  const state = nonNull(currentState);
  // Until the search for this crop has finished, the results are outdated.
  Object.assign(state, { crop, version: undefined });
  searchWithCrop();
  clearTimeout(urlUpdateTimer);
  urlUpdateTimer = setTimeout(() => {
    if (history.state?.key === state.key && viewer.id === null && !parseRoute().view) {
      history.replaceState(history.state, '', buildUrl(state));
    }
  }, URL_UPDATE_DELAY_MS);
}

/**
 * Starts another search in the same collection, with the same filter and models.
 * @param {Partial<State>} [changes]
 * @param {NavigateOptions} [options]
 */
function newSearch(changes, options) {
  const { collection, filter, captionAttribute, models, goodMatchesOnly, hideDuplicates } = latestState();
  return navigate(
    { collection, filter, captionAttribute, models, goodMatchesOnly, hideDuplicates, ...changes },
    options,
  );
}

/**
 * Repeats the search with some changes.
 * @param {Partial<State>} change
 * @param {NavigateOptions} [options]
 */
const refine = (change, options) => navigate({ ...latestState(), scroll: 0, ...change }, options);

/**
 * Searches for images similar to `id`, or adds it to the search as a positive or negative example.
 * @param {ImageAction} action
 * @param {string} id
 * @param {Maybe<HTMLElement>} animateFrom
 */
function runAction(action, id, animateFrom) {
  if (action === 'like') return newSearch({ query: { imageId: id } }, { animateFrom });
  // The sort order for browsing does not carry over to a search.
  return refine(
    {
      order: hasQuery(latestState()) ? latestState().order : '',
      feedback: [...latestState().feedback.filter((item) => item.id !== id), { id, direction: action }],
    },
    { animateFrom },
  );
}

/**
 * Starts a new search, unless up-to-date results for this text are already shown.
 * @param {string} text
 */
const searchText = (text) => {
  const isOutdated = currentState && (text !== currentState.text || currentState.version !== dataVersion());
  if (pendingState || isOutdated) newSearch({ text });
};

/**
 * Returns the current URL with the image `id` open in the viewer, or without an image.
 * @param {string | null} id
 */
function viewerUrl(id) {
  const { view, state } = parseRoute();
  return view ? buildUrl(state, id, location.hash) : buildUrl(nonNull(currentState), id);
}

/** @param {string} id */
async function openHit(id, { updateUrl = true } = {}) {
  const show = () =>
    viewer.show(id, {
      collection: nonNull(catalog.name),
      state: parseRoute().view ? createState({}) : nonNull(currentState),
      neighbors: getHitWithNeighbors(id),
    });

  const isViewerOpen = viewer.id !== null;
  if (updateUrl) {
    history[isViewerOpen ? 'replaceState' : 'pushState'](
      { ...historyEntry(currentState), isViewerEntry: isViewerOpen ? history.state?.isViewerEntry : true },
      '',
      viewerUrl(id),
    );
  }
  await (isViewerOpen
    ? show()
    : withViewTransition(activeImageList().tile(id)?.querySelector('img'), show, () => viewer.image));
}

/**
 * Returns the previous, the current and the next hit. A frame or page that is not listed has the neighbors of its file.
 * @param {string} id
 */
async function getHitWithNeighbors(id) {
  const hits = await activeImageList().getHitWithNeighbors(id);
  if (hits.length) return hits;
  const listedPart = gallery.active.hits.find((hit) => fileOf(hit.id) === fileOf(id));
  const [previous, , next] = await activeImageList().getHitWithNeighbors(listedPart?.id ?? fileOf(id));
  return [previous, undefined, next];
}

function closeViewer() {
  // If opening the viewer added a history entry, go back. A viewer that was opened from a link has no such entry.
  if (history.state?.isViewerEntry) return history.back();
  history.replaceState(historyEntry(currentState), '', viewerUrl(null));
  return restoreFromUrl();
}

/** @param {number} direction */
async function openAdjacentHit(direction) {
  const currentId = nonNull(viewer.id);
  // The array is [previous, current, next], and `direction` is -1 or 1.
  const next = (await getHitWithNeighbors(currentId))[1 + direction];
  if (next && viewer.id === currentId) openHit(next.id);
}

/**
 * Starts a search from any view.
 * @param {Partial<State>} changes
 */
async function searchFromAnyView(changes) {
  if (parseRoute().view) await openView('search');
  if (pendingState ?? currentState) await newSearch(changes);
}

/**
 * Switches to another view. Unlike following a link, this preserves an uploaded query image.
 * @param {string} view
 */
function openView(view) {
  const urlState = parseRoute().state;
  // The user may have switched collections in a view that shows no search.
  const state = !urlState.collection || urlState.collection === currentState?.collection ? currentState : null;
  history.pushState(historyEntry(state), '', buildUrl(state ?? urlState, null, view === 'search' ? '' : `#/${view}`));
  if (parseRoute().view) scrollTo({ top: 0, behavior: 'instant' });
  return restoreFromUrl();
}

/**
 * Shows the lazily loaded view `name` if the route selects it. Otherwise, deactivates that view.
 * @param {string} name
 * @param {ReturnType<typeof parseRoute>} route
 */
async function updateLazyView(name, { subpath, state }) {
  if ($(`#${name}`).hidden) return lazyViews[name]?.then((lazyView) => lazyView?.leave());
  lazyViews[name] ??= /** @type {Promise<ViewModule<View>>} */ (loadUiModule(name))
    .then(({ open }) =>
      open($(`#${name}`), {
        open: openHit,
        clear: () => newSearch(),
      }),
    )
    .catch(() => {
      $(`#${name}`).textContent = 'This view could not be loaded. Please reload the page.';
      return undefined;
    });

  const lazyView = await lazyViews[name];
  if ($(`#${name}`).hidden) return;
  const collection = catalog.name ?? undefined;
  viewImageList = lazyView?.imageList;
  lazyView?.show(collection, subpath, currentState && currentState.collection === collection ? currentState : state);
}

let shownAvailability = '';

/**
 * Shows the `<main>` element for a route, or the reason why its collection is unavailable.
 * @param {ReturnType<typeof parseRoute>} route
 */
function showView({ view, mapFragment }) {
  const routeView = view ?? (mapFragment ? 'map' : 'search');
  const shownView = isUnavailable() && view !== 'cluster' ? 'unavailable' : routeView;
  shownAvailability = availability();
  for (const main of document.querySelectorAll('main')) main.hidden = main.id !== shownView;
  document.body.classList.toggle('secondary-view', !['search', 'map'].includes(shownView));
  document.body.classList.toggle('map-view', shownView === 'map');
  showCurrentTab(routeView);
  showTitle();
  showProblems();
  cluster.show(view === 'cluster');
}

/** Shows the state that the URL describes, from the cache if possible. */
async function restoreFromUrl() {
  const signal = beginNavigation();
  const opening = openCollection(signal);
  showView(parseRoute());
  const isOpen = await opening;
  if (signal.aborted) return;

  const route = parseRoute();
  showView(route);
  if (!isOpen) return;
  if (isUnavailable()) {
    states.clear();
    currentState = null;
    gallery.clear('');
    panel.replaceChildren();
  }
  for (const name in lazyViews) updateLazyView(name, route);
  if (route.view || isUnavailable()) {
    // Of these views, only the alerts open images.
    if (route.openImageId === null || $('#events').hidden) viewer.close();
    else openHit(route.openImageId, { updateUrl: false });
    return showCollectionPicker();
  }

  const state = states.get(history.state?.key);
  const openImageId = viewer.id;
  if (!state || (state.collection ?? null) !== catalog.name) {
    const wasUpload = history.state?.upload;
    await navigate({ ...route.state, collection: catalog.name }, { historyMode: 'replace' });
    if (pendingState || parseRoute().view) return;
    if (wasUpload) showNotice('Uploaded images are not saved in the URL. Drop the image again to repeat the search.');
    // Let the Tab key start below the header. Typing still goes to the search box.
    if (document.activeElement === document.body) $('#search').focus({ preventScroll: true });
  } else if (state !== currentState || areHitsOnMap !== Boolean(route.mapFragment)) {
    await gallery.prepare(state).catch(() => {});
    if (signal.aborted) return;
    render(state);
  } else if (route.openImageId !== null) {
    liveResults.start();
  } else {
    showCollectionPicker(state);
    const close = () => {
      viewer.close();
      scrollTo({ top: nonNull(currentState).scroll ?? 0, behavior: 'instant' });
      if (!signal.aborted) liveResults.start();
      if (openImageId === null) return;
      activeImageList().focus(openImageId);
      restoreLostFocus();
    };
    await withViewTransition(openImageId === null ? null : viewer.image, close, () =>
      $('img', activeImageList().tile(openImageId) ?? $('#drop')),
    );
  }
  if (route.openImageId !== null && route.openImageId !== viewer.id && currentState?.collection) {
    // Loading the results has removed the image from the URL.
    history.replaceState(history.state, '', buildUrl(currentState, route.openImageId));
    await openHit(route.openImageId, { updateUrl: false });
  }
}

catalog.subscribe(() => {
  showProblems();
  showActivities($('#activities'), catalog.activities);
  jobBanner.show(catalog);
  if (availability() !== shownAvailability) {
    // The user may have just chosen the collection that turns out to be unavailable.
    const isOtherCollection = pendingState && pendingState.collection !== parseRoute().state.collection;
    if (isOtherCollection && isUnavailable()) history.pushState(null, '', buildUrl(nonNull(pendingState)));
    restoreFromUrl();
  } else if (!pendingState && (currentState || $('#search').hidden)) {
    const state = parseRoute().view ? null : currentState;
    showCollectionPicker(state);
    if (state) showModelHint(state, catalog.info, catalog.activities);
  }
});

onImageChange(({ id, content }, hasNewContent) => {
  // A video would restart, and its details are not worth that.
  if (id !== viewer.id || (viewer.player && !hasNewContent)) return;
  if (content) {
    openHit(id, { updateUrl: false });
  } else {
    showToast(`${id} is no longer in the collection.`);
    closeViewer();
  }
});

function start() {
  const slowServerTimer = setInterval(() => {
    // Waiting for the user to enter an API key does not mean that the server is slow.
    if ($('#key').open) return;
    clearInterval(slowServerTimer);
    if (panel.firstChild) return;
    showDropPrompt(panel, { isLoading: true });
    showNotice('The server is taking a long time to respond.');
  }, SLOW_SERVER_NOTICE_DELAY_MS);

  history.replaceState({ ...history.state, key: undefined }, '');
  restoreFromUrl();
  catalog.start();
}

$('#script-warning').remove();
history.scrollRestoration = 'manual';
addEventListener('popstate', () => restoreFromUrl());

addEventListener(
  'scroll',
  () => {
    if (currentState && viewer.id === null && !parseRoute().view) currentState.scroll = scrollY;
  },
  { passive: true },
);

$('#home').addEventListener('click', (event) => {
  event.preventDefault();
  if (parseRoute().view) openView('search');
  else if (currentState) navigate({ collection: currentState.collection });
});

initTabs(openView);
$('#skip').addEventListener('click', focusContent);
$('#choose').addEventListener('click', openFilePicker);

initHeader({
  selectCollection: (collection) => {
    const { view } = parseRoute();
    if (view || !(pendingState ?? currentState)) {
      history.pushState(null, '', buildUrl(createState({ collection }), null, view && `#/${view}`));
      return restoreFromUrl();
    }
    const { query, image, crop, text, goodMatchesOnly, hideDuplicates } = latestState();
    return navigate({ collection, text, goodMatchesOnly, hideDuplicates, ...(query?.file && { query, image, crop }) });
  },
  searchText,
  setFilter: (filter) => (pendingState || (currentState && filter !== currentState.filter)) && refine({ filter }),
  setCaption: (captionAttribute) => refine({ captionAttribute }, { historyMode: 'replace' }),
  getState: () => currentState,
});

initSelectionBar({
  search: (ids) =>
    searchFromAnyView(
      ids.length > 1 ? { feedback: ids.map((id) => ({ id, direction: 'more' })) } : { query: { imageId: ids[0] } },
    ),
  showsWholeFiles: () => !$('#search').hidden && Boolean(currentState?.results.hasWholeFiles),
});

initImageInput((file) => searchFromAnyView({ query: { file, name: file.name } }));
ignoreDoubleClicks();
initShortcuts();
start();
