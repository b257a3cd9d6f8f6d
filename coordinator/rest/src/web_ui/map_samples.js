// Loads the points of the embedding map, a 2D scatter plot with one point per image.
// There is an overview sample of the full map, and a denser detail sample of the visible area.
import { areaSize, containsArea, containsPoint, FULL_MAP } from './map_camera.js';
import { MapDataSource } from './map_source.js';

/** @typedef {import('./map_camera.js').Area} Area */
/** @typedef {import('./map_source.js').Point} Point */
/** @typedef {{ onChange(): void, onError(error: CaughtError): void }} Listener */

// These limits keep memory use independent of the collection's size.
const MAX_OVERVIEW_POINTS = 12000;
const MAX_DETAIL_POINTS = 8000;
/** A denser sample is loaded once the view covers less than this fraction of the current sample's area. */
const RESAMPLE_THRESHOLD = 0.4;
/** The previous detail sample is dropped if the view is this many times larger than its area. */
const ZOOM_OUT_AREA_FACTOR = 1.5;

class Sample {
  /** @type {Point[]} */
  points = [];
  /** Whether the sample contains every point in its area. */
  isComplete = false;
  isLoading = true;
  controller = new AbortController();

  /**
   * @param {MapDataSource} source
   * @param {Area} area
   * @param {number} maxPoints
   * @param {Listener} listener
   */
  constructor(source, area, maxPoints, { onChange, onError }) {
    this.area = area;
    const load = async () => {
      for await (const { points, isLastPage } of source.pages(area, this.controller.signal)) {
        this.points.push(...points);
        this.isComplete = isLastPage;
        if (isLastPage || this.points.length >= maxPoints) return;
        onChange();
      }
    };

    /** Resolves when the sample has stopped loading, for whatever reason. */
    this.settled = load()
      .catch((error) => {
        if (!this.controller.signal.aborted) onError(error);
      })
      .then(() => {
        this.isLoading = false;
        if (!this.controller.signal.aborted) onChange();
      });
  }
}

export class PointSamples {
  /** @type {Maybe<Sample>} */
  detail;
  /**
   * The previous detail sample, which stays visible while the new one loads.
   * @type {Maybe<Sample>}
   */
  previousDetail;

  /**
   * @param {MapDataSource} source Must not have a filter.
   * @param {Listener} listener
   */
  constructor(source, listener) {
    this.source = source;
    this.listener = listener;
    /**
     * The overview without the filter. It defines the map's bounds and colors, so that filtering does not change them.
     */
    this.unfiltered = new Sample(source, FULL_MAP, MAX_OVERVIEW_POINTS, listener);
    this.overview = this.unfiltered;
  }

  /** @param {string} filter */
  setFilter(filter) {
    if (filter === this.source.filter) return;
    this.#clearDetail();
    if (this.overview !== this.unfiltered) this.overview.controller.abort();
    this.source = new MapDataSource(this.source.collection, this.source.field, this.source.onError, filter);
    this.overview = filter ? new Sample(this.source, FULL_MAP, MAX_OVERVIEW_POINTS, this.listener) : this.unfiltered;
  }

  /**
   * Loads a detail sample if the view needs one. `paddedView` adds a margin, so that small movements need no reload.
   * @param {Area} view
   * @param {Area} paddedView
   */
  loadViewport(view, paddedView) {
    const { detail } = this;

    /** @param {Sample} sample */
    const isSufficient = ({ area, isComplete }) =>
      containsArea(area, view) && (isComplete || areaSize(paddedView) >= RESAMPLE_THRESHOLD * areaSize(area));
    if (isSufficient(this.overview)) {
      if (!detail) return;
      this.#clearDetail();
    } else {
      if (detail && isSufficient(detail)) return;
      detail?.controller.abort();
      if (detail?.points.length) this.previousDetail = detail;
      // After zooming out, the old sample would show as a misleading dense patch.
      if (this.previousDetail && areaSize(paddedView) > ZOOM_OUT_AREA_FACTOR * areaSize(this.previousDetail.area)) {
        this.previousDetail = null;
      }
      this.detail = new Sample(this.source, paddedView, MAX_DETAIL_POINTS, this.listener);
    }
    this.listener.onChange();
  }

  /** All loaded points that match the filter, without duplicates. Overview points come first. */
  get points() {
    if (!this.detail?.isLoading) this.previousDetail = null;
    if (!this.detail) return this.overview.points;
    const points = [this.overview, this.previousDetail, this.detail].flatMap((sample) => sample?.points ?? []);
    return [...new Map(points.map((point) => [point.id, point])).values()];
  }

  get isLoading() {
    return [this.unfiltered, this.overview, this.detail].some((sample) => sample?.isLoading);
  }

  /** Resolves when the current samples have stopped loading. */
  get settled() {
    return Promise.all([this.unfiltered, this.overview, this.detail].map((sample) => sample?.settled));
  }

  /**
   * Returns the points in an area, or undefined if not all of them are loaded.
   * @param {Area} area
   */
  pointsIfFullyLoaded(area) {
    return [this.overview, this.detail]
      .find((sample) => sample?.isComplete && containsArea(sample.area, area))
      ?.points.filter((point) => containsPoint(area, point));
  }

  close() {
    for (const sample of [this.unfiltered, this.overview, this.detail]) sample?.controller.abort();
  }

  #clearDetail() {
    this.detail?.controller.abort();
    this.detail = null;
    this.previousDetail = null;
  }
}
