// The application controller. It keeps the UI in sync with the URL, and caches earlier states for the Back button.
//
// A state describes one search or listing: its collection, query and filter, and its results once they have loaded.
import { ActivityBanner } from './activities.js';
import { getCollection, listCollections } from './api.js';
import { ClusterView } from './cluster.js';
import { coalesceCalls } from './coalesce.js';
import { initShortcuts } from './dialogs.js';
import { showImageError, showRequestError } from './errors.js';
import { focusContent, restoreLostFocus } from './focus.js';
import { Gallery } from './gallery.js';
import { preloadThumbnails } from './grid.js';
import {
  checkFilterAttributes,
  initHeader,
  showCollectionPicker,
  showFieldError,
  showHeader,
  showTextSearchError,
} from './header.js';
import { initImageInput, openFilePicker } from './image_input.js';
import { JobBanner } from './jobs.js';
import { showModelHint } from './model_hint.js';
import { describeModelFallback } from './models.js';
import { sortAttribute } from './order.js';
import { showBrowsing, showDropPrompt, showEmptyCollection, showNotice, showQuery, showSummary } from './panel.js';
import { MIN_GOOD_MATCH_RELEVANCE, createState, fetchResults, fetchStats, hasQuery, loadQueryImage } from './query.js';
import { isOutdated, wouldInterrupt } from './refresh.js';
import { buildUrl, parseRoute } from './route.js';
import { initSelectionBar } from './selection.js';
import { initTabs, showCurrentTab } from './tabs.js';
import { registerCollection } from './thumbnails.js';
import { $, loadUiModule, nonNull, sleep, withViewTransition } from './ui.js';
import { uploadImages } from './upload.js';
import { Viewer } from './viewer.js';

const MAX_CACHED_STATES = 60;
const MAX_RETRY_DELAY_MS = 15000;
const REFRESH_TIMEOUT_MS = 3000;
/** How long new results wait for their thumbnails while the user drags the crop frame. */
const CROP_THUMBNAIL_TIMEOUT_MS = 60;
const URL_UPDATE_DELAY_MS = 300;
const FIRST_COLLECTION_POLL_INTERVAL_MS = 2000;
const BACKGROUND_SEARCH_TIMEOUT_MS = 30000;
const SLOW_SERVER_NOTICE_DELAY_MS = 1500;
/** The number of visible images whose attribute names are offered as filter suggestions. */
const FACET_SAMPLE_SIZE = 50;

const panel = $('#panel');
/**
 * The cached states, by the key that is stored in their browser history entry.
 * @type {Map<number | undefined, LoadedState>}
 */
const states = new Map();
/** @type {Rest.Collection[]} */
let collections = [];
/** @type {LoadedState | null} */
let currentState = null;
/**
 * The state whose results are being loaded.
 * @type {State | null}
 */
let pendingState = null;

const latestState = () => nonNull(pendingState ?? currentState);

let navigationId = 0;
/** @type {AbortController | null} */
let searchController = null;
/**
 * The lazily loaded views, by name. Null until a view is first opened.
 * @type {Record<string, Promise<View | undefined> | null>}
 */
const lazyViews = { duplicates: null, events: null, labels: null, map: null };
/**
 * The images currently drawn on the map.
 * @type {Hit[]}
 */
let mapImages = [];
/** Whether the current results were last shown on the map, which leaves the gallery empty. */
let areHitsOnMap = false;

const findCollection = (name = currentState?.collection) => collections.find((item) => item.name === name);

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
  runAction: (action, id) => runAction(action, id, viewer.image),
});

const cluster = new ClusterView($('#cluster'), $('#status-link'));

const jobBanner = new JobBanner($('#job'), async (name) => {
  await refreshCollection(name);
  if (name === currentState?.collection) showCollectionPicker(collections, name, currentState.filteredCount);
  return findCollection(name);
});

const activityBanner = new ActivityBanner($('#activities'), (collectionInfo) => {
  updateCollection(collectionInfo);
  if (!currentState || pendingState || parseRoute().view) return;
  showCollectionPicker(collections, currentState.collection, currentState.filteredCount);
  showModelHint(currentState, collectionInfo, activityBanner.activities);
  refreshResults();
});

/** Reloads outdated results in the background. Errors are ignored, because the next poll tries again. */
const refreshResults = coalesceCalls(
  async () => {
    const state = currentState;
    const collectionInfo = findCollection();
    if (!state || !collectionInfo || !isOutdated(state, collectionInfo)) return;
    const { crop } = state;
    const canReplace = () => state === latestState() && state.crop === crop && !wouldInterrupt(state);
    if (!canReplace()) return;

    const pendingResults = fetchResults(state, AbortSignal.timeout(BACKGROUND_SEARCH_TIMEOUT_MS));
    const [results, stats] = await Promise.all([pendingResults, fetchStats(state, pendingResults)]);
    if (!canReplace()) return;

    const next = { ...state, ...stats, results, collectionInfo };
    await gallery.prepare(next);
    if (!canReplace()) return;
    states.set(next.key, next);
    render(next);
  },
  () => {},
);

/**
 * Starts the search without waiting for the collection's details or the query image's preview.
 * Returns null if the query is a file, which must be decoded first.
 * @param {State} state
 * @param {AbortSignal} [signal]
 */
function prefetch(state, signal) {
  const results = state.collection && !state.query?.file ? fetchResults(state, signal) : null;
  results?.catch(() => {});
  return results;
}

/**
 * Loads the results for a new state, then updates the URL and renders them. The old results stay visible until then.
 * @param {Partial<State>} changes
 * @param {NavigateOptions} options
 * @returns {Promise<void>}
 */
async function navigate(
  changes,
  {
    historyMode = history.state?.isViewerEntry ? 'replace' : 'push',
    animateFrom = null,
    retryDelayMs = 1000,
    prefetched = null,
    note = '',
  } = {},
) {
  const next = /** @type {LoadedState} */ (createState(changes));
  const { collection, filter, query, text } = next;
  const thisNavigationId = ++navigationId;
  pendingState = next;
  searchController?.abort();
  searchController = new AbortController();
  document.body.classList.add('busy');

  try {
    const earlyResults = prefetched ?? prefetch(next, searchController.signal);
    // Start loading thumbnails without waiting for the other requests.
    earlyResults?.then(
      ({ hits }) => preloadThumbnails(hits, nonNull(collection)),
      () => {},
    );

    const isCountLoadedAtStartup = currentState === null && findCollection(collection)?.image_count !== undefined;
    if (collection !== currentState?.collection && !isCountLoadedAtStartup) await refreshCollection(collection);
    // The count is unknown while a shard group has no leader. Assume that the collection is not empty in that case.
    const total = findCollection(collection)?.image_count ?? (collection ? 1 : 0);
    next.collectionInfo = findCollection(collection);
    next.image ??= await loadQueryImage(nonNull(collection), query);
    const pendingResults = Number(total) === 0 ? null : (earlyResults ?? fetchResults(next, searchController.signal));
    const [results, stats] = await Promise.all([
      pendingResults ?? { hits: [] },
      pendingResults && fetchStats(next, pendingResults),
    ]);
    if (thisNavigationId !== navigationId) return;
    Object.assign(next, { results }, stats);

    // Update the URL before thumbnails load, because a history update takes 30 ms while they are loading.
    next.key = Math.random();
    states.set(next.key, next);
    if (states.size > MAX_CACHED_STATES) states.delete(states.keys().next().value);
    history[`${historyMode}State`](historyEntry(next), '', buildUrl(next));
    await gallery.prepare(next);
  } catch (caught) {
    const error = /** @type {CaughtError} */ (caught);
    if (thisNavigationId !== navigationId || error.name === 'AbortError') return;
    if (!error.isRetryable) pendingState = null;
    // An uncalibrated model cannot tell good matches from poor ones, so repeat the search without that restriction.
    if (error.reason === 'NOT_CALIBRATED' && next.goodMatchesOnly) {
      return await navigate({ ...next, goodMatchesOnly: false }, { historyMode, animateFrom });
    }
    // The selected models cannot run this query, so repeat it with the collection's default model.
    if (error.isModelError && next.models.length) {
      await refreshCollection(collection);
      if (thisNavigationId === navigationId) {
        await navigate({ ...next, models: [] }, { historyMode, animateFrom, note: describeModelFallback(next, error) });
      }
      return;
    }
    if (error.isImageError && query?.file && !text) {
      const imageError = `${query.name}: ${error.message}`;
      if (currentState && hasQuery(currentState)) showImageError(imageError);
      else await navigate({ collection, filter, imageError }, { historyMode: 'replace' });
      return;
    }
    if (collection !== currentState?.collection && hasQuery(next) && error.isClientError && !error.isFilterError) {
      await navigate({ collection, filter }, { historyMode });
    } else if (!currentState) {
      render({ ...createState({ collection, filter }), results: { hits: [] } });
    }
    if (text && error.isClientError && !error.isFilterError) {
      showTextSearchError(findCollection(collection), text, error);
    } else {
      showRequestError(
        error,
        () => {
          if (thisNavigationId === navigationId) {
            navigate(next, { historyMode, animateFrom, retryDelayMs: Math.min(retryDelayMs * 2, MAX_RETRY_DELAY_MS) });
          }
        },
        retryDelayMs,
      );
    }
    return;
  } finally {
    if (thisNavigationId === navigationId) document.body.classList.remove('busy');
  }

  if (thisNavigationId !== navigationId) return;
  await withViewTransition(
    animateFrom?.isConnected ? animateFrom : null,
    () => render(next),
    () => $('li:last-child img', panel) ?? $('.query-image img', panel),
  );
  if (note) showNotice(note);
}

/** @param {State | null} state */
const historyEntry = (state) => ({ key: state?.key, upload: Boolean(state?.query?.file) });

/** @param {Maybe<string>} name */
async function refreshCollection(name) {
  const updated =
    name && (await getCollection(name, { signal: AbortSignal.timeout(REFRESH_TIMEOUT_MS) }).catch(() => null));
  if (updated) updateCollection(updated);
}

/** @param {Rest.Collection} updated */
function updateCollection(updated) {
  collections = collections.map((item) => (item.name === updated.name ? { ...item, ...updated } : item));
}

/** @param {LoadedState} state */
function render(state) {
  const { collection, filter, query, text, scroll = 0 } = state;
  currentState = state;
  pendingState = null;
  viewer.close();
  const focused = nonNull(document.activeElement);

  showHeader(collections, state);
  jobBanner.track(collection);
  activityBanner.track(collection);
  const total = findCollection()?.image_count;
  const isCollectionEmpty = Number(total ?? (collections.length ? 1 : 0)) === 0;
  // In an empty collection, the file picker uploads images instead of choosing one query image.
  $('#file').multiple = isCollectionEmpty;
  const title = text || (query && `Similar to ${query.imageId ?? query.name}`);
  document.title = title ? `${title} – Omma` : 'Omma';

  if (isCollectionEmpty) {
    showEmptyCollection(panel, collection);
  } else if (hasQuery(state)) {
    showQuery(panel, state, findCollection(), { onCropChange: setCrop, refine, clear: () => newSearch() });
  } else {
    showBrowsing(panel, state, findCollection(), refine);
  }

  showHits(state, scroll);
  if (collection && filter) {
    checkFilterAttributes(collection, filter).then(
      (message) => {
        if (message && state === currentState) showFieldError('filter', message);
      },
      () => {},
    );
  }
  // Restore the keyboard focus if its element was replaced.
  if (!focused.isConnected) (document.getElementById(focused.id) ?? $('.tile-button'))?.focus({ preventScroll: true });
}

/**
 * @param {LoadedState} state
 * @param {number | null} scroll
 */
function showHits(state, scroll = null) {
  const { collection, query, results } = state;
  const hits = query ? results.hits.filter(({ id }) => id !== query.imageId) : results.hits;
  // Relevance is a calibrated score from 0 to 1. It is absent when browsing, or if the model is not calibrated.
  const goodMatchCount =
    hits[0]?.relevance == null
      ? undefined
      : hits.filter(({ relevance = 0 }) => relevance >= MIN_GOOD_MATCH_RELEVANCE).length;
  if ($('#summary')) showSummary(state, hits.length, goodMatchCount, findCollection());
  showModelHint(state, findCollection(), activityBanner.activities);
  areHitsOnMap = Boolean(parseRoute().mapFragment);
  if (areHitsOnMap) {
    gallery.clear(nonNull(collection));
    updateLazyView('map', parseRoute());
    return;
  }

  const total = results.loadMore
    ? Number((state.filter ? state.filteredCount : findCollection()?.image_count) ?? 0)
    : 0;
  gallery.show(state, hits, {
    collection: nonNull(collection),
    captionAttribute: state.captionAttribute || sortAttribute(state),
    source: results,
    total,
    goodMatchCount,
    scroll,
  });
}

const searchWithCrop = coalesceCalls(
  async () => {
    const state = nonNull(currentState);
    const results = await fetchResults(state);
    if (
      !(await gallery.grid.prepare(results.hits, nonNull(state.collection), CROP_THUMBNAIL_TIMEOUT_MS)) ||
      state !== currentState
    )
      return;
    state.results = results;
    showNotice();
    showHits(state);
  },
  (error) => {
    const state = currentState;
    showRequestError(error, () => {
      if (state === currentState) {
        searchWithCrop();
      }
    });
  },
);

let urlUpdateTimer = 0;

/** @param {Maybe<Crop>} crop */
function setCrop(crop) {
  const state = nonNull(currentState);
  state.crop = crop;
  searchWithCrop();
  clearTimeout(urlUpdateTimer);
  urlUpdateTimer = setTimeout(() => {
    if (state === currentState && viewer.id === null && !parseRoute().view) {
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
  if (!currentState) return;
  const hasNewImages = currentState.collectionInfo?.image_count !== findCollection()?.image_count;
  if (pendingState || text !== currentState.text || hasNewImages) newSearch({ text });
};

/** @param {string} id */
async function openHit(id, { updateUrl = true } = {}) {
  const show = () =>
    viewer.show(id, {
      collection: nonNull(currentState?.collection),
      state: nonNull(currentState),
      neighbors: getHitWithNeighbors(id),
    });

  const isViewerOpen = viewer.id !== null;
  if (updateUrl) {
    history[isViewerOpen ? 'replaceState' : 'pushState'](
      { ...historyEntry(currentState), isViewerEntry: isViewerOpen ? history.state?.isViewerEntry : true },
      '',
      buildUrl(nonNull(currentState), id),
    );
  }
  await (isViewerOpen
    ? show()
    : withViewTransition(activeImageList().tile(id)?.querySelector('img'), show, () => viewer.image));
}

/**
 * Returns the previous, the current and the next hit. A page that is not listed has the neighbors of its document.
 * @param {string} id
 */
async function getHitWithNeighbors(id) {
  const hits = await activeImageList().getHitWithNeighbors(id);
  if (hits.length) return hits;
  const [previous, , next] = await activeImageList().getHitWithNeighbors(id.replace(/#page=\d+$/, ''));
  return [previous, undefined, next];
}

function closeViewer() {
  // If opening the viewer added a history entry, go back. A viewer that was opened from a link has no such entry.
  if (history.state?.isViewerEntry) return history.back();
  history.replaceState(historyEntry(currentState), '', buildUrl(nonNull(currentState)));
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
 * Searches with a dropped, pasted or chosen file. If the collection is empty, uploads the files instead.
 * @param {File[]} files
 */
async function handleFiles(files) {
  if (parseRoute().view) await openView('search');
  if (!currentState) return;
  if (!panel.classList.contains('empty')) {
    await newSearch({ query: { file: files[0], name: files[0].name } });
    return;
  }

  const showProgress = (/** @type {number} */ done, /** @type {number} */ total) =>
    showNotice(`Uploading image ${done} of ${total}.`);
  const errors = await uploadImages(
    currentState.collection ?? 'photos',
    collections.length > 0,
    files,
    showProgress,
  ).catch((error) => [error.message]);
  if (errors.length < files.length) await start();
  showNotice(errors.slice(0, 3).join(' '));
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

function cancelSearch() {
  navigationId += 1;
  pendingState = null;
  searchController?.abort();
  document.body.classList.remove('busy');
}

/**
 * Shows the lazily loaded view `name` if the route selects it. Otherwise, deactivates that view.
 * @param {string} name
 * @param {ReturnType<typeof parseRoute>} route
 */
async function updateLazyView(name, { view, mapFragment, subpath, state }) {
  if ((mapFragment ? 'map' : view) !== name) return lazyViews[name]?.then((lazyView) => lazyView?.leave());
  // Called when the view hides duplicates or changes labels, which makes cached results and the map outdated.
  const onChange = () => {
    for (const cachedState of states.values()) {
      cachedState.isStale ||= hasQuery(cachedState) || Boolean(cachedState.filter || cachedState.captionAttribute);
    }
    lazyViews.map?.then((map) => map?.invalidate?.());
  };

  lazyViews[name] ??= /** @type {Promise<ViewModule<View>>} */ (loadUiModule(name))
    .then(({ open }) =>
      open($(`#${name}`), onChange, {
        open: openHit,
        clear: () => newSearch(),
        onMapPointsDrawn: (points) => {
          mapImages = points;
        },
      }),
    )
    .catch(() => {
      $(`#${name}`).textContent = 'This view could not be loaded. Please reload the page.';
      return undefined;
    });

  const collection = findCollection(state.collection)?.name ?? (await defaultCollection());
  await refreshCollection(collection);
  const lazyView = await lazyViews[name];
  if ($(`#${name}`).hidden) return;
  if (!mapFragment) showCollectionPicker(collections, collection);
  viewImageList = lazyView?.imageList;
  lazyView?.show(collection, subpath, currentState?.collection === collection ? currentState : state);
}

/** Returns the first non-empty collection among the first ten, or else the first collection. */
async function defaultCollection() {
  for (const { name } of collections.slice(0, 10)) {
    await refreshCollection(name);
    if (findCollection(name)?.image_count !== 0) return name;
  }
  return collections[0]?.name;
}

/**
 * Shows the state that the URL describes, from the cache if possible. `prefetched` is its search, if already started.
 * @param {NavigateOptions['prefetched']} [prefetched]
 */
async function restoreFromUrl(prefetched) {
  const route = parseRoute();
  const currentView = route.view ?? (route.mapFragment ? 'map' : 'search');
  for (const view of document.querySelectorAll('main')) view.hidden = view.id !== currentView;
  showCurrentTab(currentView);

  document.body.classList.toggle('secondary-view', Boolean(route.view));
  document.body.classList.toggle('map-view', Boolean(route.mapFragment));
  cluster.show(route.view === 'cluster');
  for (const name in lazyViews) updateLazyView(name, route);
  if (route.view) {
    viewer.close();
    return cancelSearch();
  }

  const state = states.get(history.state?.key);
  const openImageId = viewer.id;
  if (!state) {
    const wasUpload = history.state?.upload;
    const requestedCollection = route.state.collection;
    const collection = findCollection(requestedCollection)?.name ?? (await defaultCollection()) ?? null;
    await navigate(
      { ...route.state, collection },
      { historyMode: 'replace', prefetched: collection === requestedCollection ? prefetched : null },
    );
    if (requestedCollection && requestedCollection !== collection) {
      showNotice(`The collection ${requestedCollection} does not exist.`);
    }
    if (wasUpload) showNotice('Uploaded images are not saved in the URL. Drop the image again to repeat the search.');
  } else if (state.isStale) {
    await navigate({ ...state, isStale: false }, { historyMode: 'replace' });
  } else if (state !== currentState || areHitsOnMap !== Boolean(route.mapFragment)) {
    cancelSearch();
    await gallery.prepare(state).catch(() => {});
    render(state);
  } else if (route.openImageId === null) {
    showCollectionPicker(collections, state.collection, state.filteredCount);
    const close = () => {
      viewer.close();
      scrollTo({ top: nonNull(currentState).scroll ?? 0, behavior: 'instant' });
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

async function start() {
  const slowServerTimer = setInterval(() => {
    // Waiting for the user to enter an API key does not mean that the server is slow.
    if (currentState || $('#key').open) return;
    clearInterval(slowServerTimer);
    showDropPrompt(panel, { isLoading: true });
    showNotice('The server is taking a long time to respond.');
  }, SLOW_SERVER_NOTICE_DELAY_MS);

  const route = parseRoute();
  const prefetched = route.view ? null : prefetch(createState(route.state));
  // The status view must also open during an outage, when the collections cannot be listed.
  if (route.view === 'cluster' && !cluster.isVisible) await restoreFromUrl();
  try {
    collections = await listCollections();
    collections.forEach(registerCollection);
  } catch (error) {
    clearInterval(slowServerTimer);
    if (!currentState) showDropPrompt(panel, {});
    showRequestError(/** @type {CaughtError} */ (error), start);
    return;
  }

  currentState = null;
  history.replaceState({ ...history.state, key: undefined }, '');
  await restoreFromUrl(prefetched);
  clearInterval(slowServerTimer);
  // Let the Tab key start below the header. Typing still goes to the search box.
  if (document.activeElement === document.body) $('#search').focus({ preventScroll: true });
  if (!collections.length) waitForFirstCollection();
}

/** Restarts the UI when the server, which has no collections, gets one. */
async function waitForFirstCollection() {
  while (!collections.length) {
    await sleep(FIRST_COLLECTION_POLL_INTERVAL_MS);
    const found = document.hidden ? [] : await listCollections().catch(() => []);
    if (found.length && !collections.length) return start();
  }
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
    if (parseRoute().view) return location.assign(`${buildUrl(createState({ collection }))}#/${parseRoute().view}`);
    const { query, image, crop, text, goodMatchesOnly, hideDuplicates } = latestState();
    return navigate({ collection, text, goodMatchesOnly, hideDuplicates, ...(query?.file && { query, image, crop }) });
  },
  searchText,
  setFilter: (filter) => currentState && (pendingState || filter !== currentState.filter) && refine({ filter }),
  setCaption: (captionAttribute) => refine({ captionAttribute }, { historyMode: 'replace' }),
  getFacetContext: () => ({
    collectionInfo: findCollection(),
    state: currentState,
    ids: (parseRoute().mapFragment ? mapImages : gallery.active.hits).slice(0, FACET_SAMPLE_SIZE).map(({ id }) => id),
  }),
});

initSelectionBar({
  search: async (ids) => {
    if (parseRoute().view) await openView('search');
    newSearch(
      ids.length > 1 ? { feedback: ids.map((id) => ({ id, direction: 'more' })) } : { query: { imageId: ids[0] } },
    );
  },
  onChange: () => {
    for (const state of states.values()) state.isStale = true;
    lazyViews.map?.then((map) => map?.invalidate?.());
    if (currentState && !parseRoute().view) restoreFromUrl();
  },
});

initImageInput(handleFiles);
initShortcuts();
start();
