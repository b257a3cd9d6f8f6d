// The embedding map of a collection. It reflects the same search and filter as the grid.
//
// Each image is a point in a 2D projection of the embeddings. A background job places images on the map: it computes
// their coordinates, and stores them in the collection's map field. Only a sample of the points is loaded:
// `samples.overview` covers the whole map with the user's filter applied, and `samples.unfiltered` covers it without.
import { FieldSetup } from './field_setup.js';
import { FULL_MAP, boundingArea, containsArea, containsPoint } from './map_camera.js';
import { MapCanvas } from './map_canvas.js';
import { buildColoring, formatCompact, varyingAttributes } from './map_colors.js';
import { Gestures } from './map_gestures.js';
import { selectInside } from './map_lasso.js';
import { findClusters } from './map_layout.js';
import { PointSamples } from './map_samples.js';
import { SelectionGrid } from './map_selection.js';
import { Sidebar } from './map_sidebar.js';
import { MapDataSource } from './map_source.js';
import { Preview, createToolbar } from './map_tools.js';
import { MIN_GOOD_MATCH_RELEVANCE, hasQuery } from './query.js';
import { selection } from './selection.js';
import { el, pluralize, showToast } from './ui.js';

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

  const matches = hits.filter(({ relevance = 0 }) => relevance >= MIN_GOOD_MATCH_RELEVANCE);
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
  /** The number of images that the map job had placed when the samples were loaded. */
  placedCount = 0;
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
      onFieldStatus: (...args) => this.#onFieldStatus(...args),
      onError: (error) => this.#showError(error),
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
    if (collection !== this.collection || !this.isShown) this.setup.track(collection);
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
  }

  /** Reloads the points after attributes have changed. */
  invalidate() {
    this.isStale = true;
    if (this.isShown) this.setup.track(this.collection);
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
   * Shows an error in the sidebar. Filter errors are skipped, because the header shows them.
   * @param {CaughtError} error
   */
  #showError(error) {
    if (error.name !== 'AbortError' && !error.isFilterError) this.sidebar.showNotice(error.message);
  }

  /**
   * @param {Rest.Field | undefined} field
   * @param {number} placedCount
   * @param {boolean} isRunning
   */
  #onFieldStatus(field, placedCount, isRunning) {
    this.body.hidden = !field;
    if (!field || !this.collection) return this.#reset();
    // Reloading a large sample is expensive, so wait until the number of images on the map has grown enough:
    // by 100% while the map job is running, and by 2% otherwise. If all points are loaded and the job is not running,
    // any growth is enough.
    const idleGrowthFactor = this.samples?.unfiltered.isComplete ? 1 : 1.02;
    const growthFactor = isRunning ? 2 : idleGrowthFactor;
    const hasGrown = placedCount > growthFactor * this.placedCount;
    if (this.samples && field.id === this.field?.id && !hasGrown && !this.isStale) return;

    this.samples?.close();
    if (this.isStale) this.sidebar.showNotice();
    this.field = field;
    this.placedCount = placedCount;
    this.results = null;
    this.isStale = false;
    this.samples = new PointSamples(new MapDataSource(this.collection, field.name), {
      onChange: () => {
        this.renderTimer ||= setTimeout(
          () => this.#render(),
          this.canvas.scene.points.length && this.samples?.isLoading ? MIN_RENDER_INTERVAL_MS : 0,
        );
      },
      onError: (error) => {
        this.isStale ||= !error.isClientError;
        this.#showError(error);
      },
    });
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

    // Zoom out if most hits are out of view.
    const visibleHits = this.highlighted.filter((point) => containsPoint(camera.visibleArea(), point));
    if (visibleHits.length < this.highlighted.length / 2) camera.fit();
    this.#render();
  }

  /** Updates the canvas and the legend from the points loaded so far. */
  #render() {
    clearTimeout(this.renderTimer);
    this.renderTimer = 0;
    const { samples, canvas, isolatedCategory } = this;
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

    /** @param {Point} point */
    const isVisible = ({ values }) => isolatedCategory === null || `${values[attribute]}` === isolatedCategory;
    const points = (samples?.points ?? []).filter(isVisible);
    const isFiltered = isolatedCategory !== null || samples?.overview !== samples?.unfiltered;
    const clusters = findClusters((samples?.overview.points ?? []).filter(isVisible), clusterAttribute);

    const otherAttributes = new Set(
      [...varyingAttributes(unfiltered), attribute].filter((name) => name !== clusterAttribute),
    );
    this.sidebar.setColorOptions(
      [['', 'cluster'], ...[...otherAttributes].map((name) => /** @type {[string, string]} */ ([name, name]))],
      this.colorAttribute,
    );

    this.sidebar.showLegend(coloring, isolatedCategory);
    this.app.onMapPointsDrawn(unfiltered);

    if (unfiltered.length > 1 && !this.hasUserMovedCamera && canvas.syncSize()) this.#fitCamera(unfiltered);
    canvas.show({
      collection: this.collection ?? '',
      points,
      dimmed: isFiltered ? unfiltered : [],
      highlighted: this.highlighted,
      clusters,
      getColor: (point) => coloring.colors[coloring.colorIndex(point)],
    });
    this.#updateCount();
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
    const total = samples?.pointsIfFullyLoaded(area)?.length ?? this.countInView;
    this.stage.ariaBusy = `${!samples || samples.isLoading || this.renderTimer > 0}`;
    if (samples && total !== undefined) {
      this.sidebar.showCount(
        samples.points.filter((point) => containsPoint(area, point)).length,
        total,
        area === FULL_MAP,
      );
    }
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
    const note =
      samples &&
      outline.length > 2 &&
      (await this.sidebar.showSelectionProgress(
        selectInside(samples, outline, signal).catch((error) => this.#showError(error)),
      ));
    if (note) showToast(note);
    if (canvas.lassoPath === outline) canvas.lassoPath = [];
    canvas.draw();
  }
}

/**
 * @param {HTMLElement} root
 * @param {unknown} _
 * @param {AppActions} app
 */
export const open = (root, _, app) => new MapView(root, app);
