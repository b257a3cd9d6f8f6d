// The embedding map of a collection. It reflects the same search and filter as the grid.
//
// Each image is a point in a 2D projection of the embeddings. A background job places images on the map: it computes
// their coordinates, and stores them in the collection's map field. Only a sample of the points is loaded:
// `samples.overview` covers the whole map with the user's filter applied, and `samples.unfiltered` covers it without.
import { partsNoun, withOrigin } from './attributes.js';
import { catalog } from './catalog.js';
import { FieldSetup } from './field_setup.js';
import { dataVersion, LiveQuery } from './live.js';
import { boundingArea, containsArea, containsPoint, FULL_MAP } from './map_camera.js';
import { MapCanvas } from './map_canvas.js';
import { buildColoring, formatCompact } from './map_colors.js';
import { Gestures } from './map_gestures.js';
import { selectInside } from './map_lasso.js';
import { findClusters } from './map_layout.js';
import { PointSamples } from './map_samples.js';
import { SelectionGrid } from './map_selection.js';
import { Sidebar } from './map_sidebar.js';
import { MapDataSource } from './map_source.js';
import { createToolbar, Preview } from './map_tools.js';
import { hasQuery, isMatch } from './query.js';
import { deletionCheck, selection } from './selection.js';
import { el, nonNull, pluralize, showToast, sleep } from './ui.js';

/** @typedef {import('./map_camera.js').Position} Position */
/** @typedef {import('./map_source.js').Point} Point */

/** The number of hits to highlight if there are no good matches, or if the model provides no relevance scores. */
const FALLBACK_HIT_COUNT = 30;
/** Throttles rendering while points are loading. */
const MIN_RENDER_INTERVAL_MS = 250;
const MAX_HIGHLIGHTED_HITS = 1000;
const FIRST_PAGE_SIZE = 1000;
/** On a map with fewer points than this, the camera fits all of them once they have loaded. */
const SMALL_MAP_POINT_LIMIT = 3000;
/** Reloading a large sample is expensive, so it is delayed while a job or the indexer keeps changing the collection. */
const BUSY_RELOAD_DELAY_MS = 15000;
const MAP_FIELD = {
  source: 'map',
  title: 'Explore your whole collection',
  lead: 'A map arranges similar images into clusters. Once you create it, new images are added automatically.',
  buttonText: 'Create map',
  pendingText: 'Creating the map. This may take a minute.',
  progressText: 'Adding images',
};
const darkMode = matchMedia('(prefers-color-scheme: dark)');

/**
 * Returns the attribute name if it can be used in the URL, and an empty string otherwise.
 * @param {string} attribute
 */
const urlSafeName = (attribute) => (/^[\w.-]+$/.test(attribute) ? attribute : '');

/**
 * Returns the IDs of the hits to highlight, and a summary for the sidebar.
 * @param {LoadedState} search
 */
function selectHighlights({ results, query, order }) {
  const hits = results.hits.filter(({ id }) => id !== query?.imageId).slice(0, MAX_HIGHLIGHTED_HITS);
  // If the user sorted the hits by something else, restore their order by score.
  if (order) hits.sort((a, b) => (b.score ?? 0) - (a.score ?? 0));
  if (!hits.length) return { ids: [], summary: 'No results' };

  const matches = hits.filter((hit) => hit.relevance !== undefined && isMatch(hit, results));
  if (matches.length) {
    // The list may have been truncated. Subtract 1, because the query image was removed from the hits.
    const prefix = matches.length >= MAX_HIGHLIGHTED_HITS - 1 ? 'Top ' : '';
    return { ids: matches.map(({ id }) => id), summary: prefix + pluralize(matches.length, 'result') };
  }
  const summary = hits[0].relevance == null ? 'Closest results' : 'No good matches. Showing the closest results';
  return { ids: hits.slice(0, FALLBACK_HIT_COUNT).map(({ id }) => id), summary };
}

class MapView {
  /** @type {Maybe<string>} */
  collection = null;
  /** @type {Maybe<Rest.Field>} */
  field;
  /** @type {Maybe<PointSamples>} */
  samples;
  /** @type {Maybe<State>} */
  search;
  /**
   * The search results that `highlighted` was computed from.
   * @type {Maybe<Results>}
   */
  results;
  /** @type {Point[]} */
  highlighted = [];
  /** The attribute to color the points by. If empty, they are colored by cluster. */
  colorAttribute = '';
  /**
   * If set, only the points of this legend category are shown.
   * @type {string | null}
   */
  isolatedCategory = null;
  /** The data version of `samples`. */
  version = 0;
  live = new LiveQuery({
    load: (signal) => this.#reloadSamples(signal),
    onData: (reloaded) => {
      if (reloaded) this.#showSamples(reloaded);
    },
  });
  errorMessage = '';
  /**
   * The search that the camera was last adjusted for.
   * @type {number | undefined}
   */
  fittedSearchKey;
  /** Once set, the camera is no longer adjusted to fit newly loaded points. */
  hasUserMovedCamera = false;
  isShown = false;
  renderTimer = 0;
  preview = new Preview();
  /** @type {Record<string, AbortController>} */
  tasks = {};

  /**
   * @param {HTMLElement} root
   * @param {AppActions} app
   */
  constructor(root, app) {
    this.app = app;
    this.canvas = new MapCanvas({ onMove: () => this.preview.hide(), onIdle: () => this.#loadViewport() });
    this.imageList = new SelectionGrid((id) => app.open(id));
    this.setup = new FieldSetup(MAP_FIELD, {
      onFieldStatus: (field) => this.#onFieldStatus(field),
    });

    this.sidebar = new Sidebar(this.setup.progress, {
      colorBy: (attribute) => this.#colorBy(attribute),
      toggleCategory: (name) => this.#toggleCategory(name),
      clear: app.clear,
    });

    this.sidebar.mirrorNotices();
    const { camera } = this.canvas;
    const tools = createToolbar(camera);
    this.stage = el(
      'div',
      { id: 'map-stage' },
      this.canvas.root,
      el('i', { className: 'crosshair' }),
      tools.root,
      this.sidebar.selectingNotice,
      this.preview.root,
    );

    this.body = el('div', { id: 'map-body' }, this.sidebar.root, this.stage, this.imageList.root);
    root.append(this.body, this.setup.prompt);
    for (const name of ['pointerdown', 'wheel', 'keydown']) {
      this.stage.addEventListener(
        name,
        () => {
          this.hasUserMovedCamera = true;
        },
        { capture: true, passive: true },
      );
    }

    this.gestures = new Gestures(this.canvas.root, camera, {
      isLassoMode: () => tools.lasso.ariaPressed === 'true',
      onHover: (position) => this.#onHover(position),
      onLasso: (path, { isClosed }) => this.#onLasso(path, isClosed),
      onClick: (position, { toggleSelection, radius }) => {
        const id = (this.canvas.pointAt(position) ?? this.canvas.pointAt(position, radius))?.id;
        this.preview.hide();
        if (id === undefined) return;
        if (!toggleSelection) app.open(id);
        else if (selection.has(id)) selection.delete([id]);
        else selection.add([id]);
      },
    });

    darkMode.addEventListener('change', () => this.#render());
    // Clearing the selection also cancels any lasso that is still adding to it.
    selection.subscribe(() => {
      if (!selection.size) this.tasks.lasso?.abort();
    });
  }

  /**
   * @param {string | undefined} collection
   * @param {string | undefined} attribute
   * @param {State} search
   */
  show(collection, attribute, search) {
    if (collection !== this.collection) this.#reset();
    if (collection !== this.collection || !this.isShown) {
      this.setup.track(collection);
      this.live.start();
    }
    if ((attribute ?? '') !== urlSafeName(this.colorAttribute)) {
      this.colorAttribute = attribute ?? '';
      this.isolatedCategory = null;
    }
    this.collection = collection;
    this.search = search;
    this.isShown = true;
    this.imageList.show(collection ?? '', this.colorAttribute);
    this.#applySearch();
  }

  leave() {
    this.isShown = false;
    this.setup.track(null);
    this.live.stop();
  }

  #reset() {
    this.samples?.close();
    for (const controller of Object.values(this.tasks)) controller.abort();
    this.samples = null;
    this.field = null;
    this.results = null;
    this.highlighted = [];
    this.colorAttribute = '';
    this.isolatedCategory = null;
    this.hasUserMovedCamera = false;
    this.sidebar.showNotice();
    this.#render();
  }

  /**
   * Aborts the running task with this name, and returns the abort signal for its replacement.
   * @param {string} task
   */
  #startTask(task) {
    this.tasks[task]?.abort();
    this.tasks[task] = new AbortController();
    return this.tasks[task].signal;
  }

  /**
   * Shows an error in the sidebar, or removes it. Filter errors are skipped, because the header shows them.
   * @param {CaughtError | null} error
   */
  #showError(error) {
    if (error?.name === 'AbortError' || error?.isFilterError) return;
    const message = error?.message ?? '';
    if (message !== this.errorMessage) this.sidebar.showNotice(message);
    this.errorMessage = message;
  }

  /** @param {Rest.Field | undefined} field */
  #onFieldStatus(field) {
    this.body.hidden = !field;
    if (!field || !this.collection) return this.#reset();
    const isNewField = field.id !== this.field?.id;
    this.field = field;
    if (!isNewField) return;
    // The first points are drawn as they arrive.
    this.#showSamples(this.#loadSamples());
    this.live.start();
  }

  /** Starts to load the points of the current field. */
  #loadSamples() {
    const version = dataVersion();
    const source = new MapDataSource(nonNull(this.collection), nonNull(this.field).name, (e) => this.#showError(e));
    const samples = new PointSamples(source, {
      onChange: () => {
        if (samples !== this.samples) return;
        const delayMs = this.canvas.scene.points.length && samples.isLoading ? MIN_RENDER_INTERVAL_MS : 0;
        this.renderTimer ||= setTimeout(() => this.#render(), delayMs);
      },
      onError: (error) => this.#showError(error),
    });
    return { samples, version };
  }

  /**
   * Loads the points again if the collection has changed. The old ones stay on the map until all have arrived.
   * @param {AbortSignal} signal
   */
  async #reloadSamples(signal) {
    await this.samples?.settled;
    const isBusy = catalog.activities.length > 0 || catalog.jobs?.some(({ state }) => state === 'running');
    if (isBusy && this.samples?.unfiltered.isComplete === false) await sleep(BUSY_RELOAD_DELAY_MS, signal);
    if (signal.aborted || !this.samples || this.version === dataVersion()) return null;

    const reloaded = this.#loadSamples();
    const { camera } = this.canvas;
    const cancel = () => reloaded.samples.close();
    signal.addEventListener('abort', cancel);
    reloaded.samples.setFilter(this.search?.filter ?? '');
    await reloaded.samples.settled;
    if (!signal.aborted) reloaded.samples.loadViewport(camera.areaToCount, camera.visibleArea({ margin: 0.1 }));
    await reloaded.samples.settled;
    signal.removeEventListener('abort', cancel);
    return this.samples ? reloaded : null;
  }

  /** @param {{ samples: PointSamples, version: number }} loaded */
  #showSamples({ samples, version }) {
    this.samples?.close();
    this.samples = samples;
    this.version = version;
    this.results = null;
    // The user may have selected a point of the old samples whose image was already deleted.
    deletionCheck.refresh();
    this.imageList.show(this.collection ?? '', this.colorAttribute);
    this.#applySearch();
  }

  /** Applies the current filter, and highlights the current search results. */
  async #applySearch() {
    const {
      samples,
      search,
      canvas: { camera },
    } = this;
    if (!samples || !search) return;
    samples.setFilter(search.filter);
    this.#loadViewport();

    const results = hasQuery(search) ? search.results : null;
    if (results && results === this.results) return this.#render();
    this.results = results;
    const { ids, summary } = results ? selectHighlights({ ...search, results }) : { ids: [], summary: '' };
    try {
      this.highlighted = await samples.source.fetchPoints(ids, this.#startTask('hits'));
    } catch (error) {
      return this.#showError(/** @type {CaughtError} */ (error));
    }

    const unplacedCount = ids.length - this.highlighted.length;
    const unplacedNote = unplacedCount > 0 ? `; ${unplacedCount} are not on the map yet` : '';
    this.sidebar.showSearch(results && search, summary + unplacedNote);

    // Zoom out if most hits of a new search are out of view.
    const visibleHits = this.highlighted.filter((point) => containsPoint(camera.visibleArea(), point));
    if (search.key !== this.fittedSearchKey && visibleHits.length < this.highlighted.length / 2) camera.fit();
    this.fittedSearchKey = search.key;
    this.#render();
  }

  /** Updates the canvas and the legend from the points loaded so far. */
  #render() {
    clearTimeout(this.renderTimer);
    this.renderTimer = 0;
    const { samples, canvas } = this;
    // Keep the old scene until the new sample has some points.
    if (samples?.overview.isLoading && !samples.overview.points.length) return;

    const unfiltered = samples?.unfiltered.points ?? [];
    const clusterAttribute = `${this.field?.name}.cluster`;
    const attribute = this.colorAttribute || clusterAttribute;
    const coloring = buildColoring(
      unfiltered,
      attribute,
      darkMode.matches,
      attribute === clusterAttribute ? this.field?.map?.cluster_names : undefined,
    );

    // A category that has left the legend could not be switched off.
    if (!coloring.names?.includes(this.isolatedCategory ?? '')) this.isolatedCategory = null;
    const { isolatedCategory } = this;
    const isVisible = this.#categoryTest();
    const points = (samples?.points ?? []).filter(isVisible);
    const isFiltered = isolatedCategory !== null || samples?.overview !== samples?.unfiltered;
    const clusters = findClusters((samples?.overview.points ?? []).filter(isVisible), clusterAttribute);

    const offered = withOrigin(this.search?.attributes, 'user', 'field', 'file').map(({ name }) => name);
    const otherAttributes = new Set([...offered, attribute].filter((name) => name !== clusterAttribute));
    this.sidebar.setColorOptions(
      [['', 'cluster'], ...[...otherAttributes].map((name) => /** @type {[string, string]} */ ([name, name]))],
      this.colorAttribute,
    );

    this.sidebar.showLegend(coloring, isolatedCategory);

    if (unfiltered.length > 1 && !this.hasUserMovedCamera && canvas.syncSize()) this.#fitCamera(unfiltered);
    canvas.show({
      collection: this.collection ?? '',
      points,
      dimmed: isFiltered ? unfiltered : [],
      highlighted: this.highlighted.filter(isVisible),
      clusters,
      getColor: (point) => coloring.colors[coloring.colorIndex(point)],
    });
    this.#updateCount();
  }

  /** Returns a function that tests whether a point is in the isolated legend category, if there is one. */
  #categoryTest() {
    const { isolatedCategory } = this;
    const attribute = this.colorAttribute || `${this.field?.name}.cluster`;
    return (/** @type {Point} */ { values }) =>
      isolatedCategory === null || `${values[attribute]}` === isolatedCategory;
  }

  /** @param {Point[]} unfiltered */
  #fitCamera(unfiltered) {
    const { camera } = this.canvas;
    // Fit only the first page of points, so that the map does not shift while more pages load.
    const bounds = boundingArea(
      unfiltered.slice(
        0,
        unfiltered.length < SMALL_MAP_POINT_LIMIT && this.samples?.unfiltered.isComplete ? undefined : FIRST_PAGE_SIZE,
      ),
    );
    // Nothing needs to change if the bounds are the same as before, and the camera is not zoomed.
    if (
      containsArea(bounds, camera.dataBounds) &&
      containsArea(camera.dataBounds, bounds) &&
      Math.abs(camera.zoom - 1) < 1e-6
    ) {
      return;
    }

    camera.dataBounds = bounds;
    camera.fit(bounds, { animate: false });
  }

  /** Loads the points and the image count for the visible area. */
  async #loadViewport() {
    const {
      samples,
      canvas: { camera },
    } = this;
    if (!samples || !this.isShown) return;
    const area = camera.areaToCount;
    const signal = this.#startTask('count');
    samples.loadViewport(area, camera.visibleArea({ margin: 0.1 }));
    this.countInView =
      samples.pointsIfFullyLoaded(area)?.length ??
      (await samples.source.count(area, signal).catch((error) => {
        this.#showError(error);
      }));
    if (!signal.aborted) this.#updateCount();
  }

  #updateCount() {
    const {
      samples,
      canvas: { camera },
    } = this;
    const area = camera.areaToCount;
    this.stage.ariaBusy = `${!samples || samples.isLoading || this.renderTimer > 0}`;
    if (!samples) return;

    const isInCategory = this.#categoryTest();
    const drawnCount = samples.points.filter((point) => isInCategory(point) && containsPoint(area, point)).length;
    const exactCount = samples.pointsIfFullyLoaded(area)?.filter(isInCategory).length;
    const total = exactCount ?? this.countInView;
    const plural = partsNoun(this.search?.attributes);
    if (exactCount === undefined && this.isolatedCategory !== null) this.sidebar.showSampleCount(drawnCount, plural);
    else if (total !== undefined) this.sidebar.showCount(drawnCount, total, area === FULL_MAP, plural);
  }

  /** @param {string} attribute */
  #colorBy(attribute) {
    this.colorAttribute = attribute;
    this.imageList.show(this.collection ?? '', attribute);
    this.isolatedCategory = null;
    history.replaceState(history.state, '', urlSafeName(attribute) ? `#/map/${attribute}` : '#/map');
    this.#render();
  }

  /** @param {string} name */
  #toggleCategory(name) {
    this.isolatedCategory = name === this.isolatedCategory ? null : name;
    this.hasUserMovedCamera = true;
    this.#render();
    if (!this.colorAttribute) {
      this.canvas.camera.fit(
        this.canvas.scene.clusters.find((cluster) => cluster.name === this.isolatedCategory)?.area,
      );
    }
  }

  /** @param {Position | null} position */
  #onHover(position) {
    const { canvas } = this;
    const point = position && canvas.pointAt(position);
    canvas.root.classList.toggle('hovering', Boolean(point));
    if (!position || !point) return this.preview.hide();
    const caption = [`${this.field?.name}.cluster`, this.colorAttribute]
      .map((name) => formatCompact(point.values[name]))
      .filter(Boolean)
      .join(' · ');
    this.preview.show(canvas.scene.collection, point.id, caption, position, canvas.camera);
  }

  /**
   * @param {Position[]} path
   * @param {boolean} isClosed
   */
  async #onLasso(path, isClosed) {
    const { canvas, samples } = this;
    const outline = path.map((position) => canvas.camera.viewToMap(position));
    this.preview.hide();
    canvas.lassoPath = outline;
    canvas.draw();
    if (!isClosed) return;

    // Concurrent lassos share one signal, so that a new lasso does not cancel earlier ones.
    const signal = this.tasks.lasso?.signal.aborted === false ? this.tasks.lasso.signal : this.#startTask('lasso');
    const emphasis = { isInCategory: this.#categoryTest(), highlighted: canvas.scene.highlighted };
    const note =
      samples &&
      outline.length > 2 &&
      (await this.sidebar.showSelectionProgress(
        selectInside(samples, emphasis, outline, signal).catch((error) => this.#showError(error)),
      ));
    if (note) showToast(note);
    if (canvas.lassoPath === outline) canvas.lassoPath = [];
    canvas.draw();
  }
}

/**
 * @param {HTMLElement} root
 * @param {AppActions} app
 */
export const open = (root, app) => new MapView(root, app);
