// The map of a collection. It shows the page's search and filter, as the wall does.
import { WHOLE, around, covers, holds } from './map_camera.js';
import { MapCanvas } from './map_canvas.js';
import { attributesOf, coloringOf, inShort } from './map_colors.js';
import { Gestures } from './map_gestures.js';
import { selectInside } from './map_lasso.js';
import { Making } from './map_making.js';
import { clustersOf } from './map_places.js';
import { Samples } from './map_samples.js';
import { Side } from './map_side.js';
import { Source } from './map_source.js';
import { Preview, toolsOf } from './map_tools.js';
import { ALIKE, hasQuery } from './query.js';
import { selection } from './selection.js';
import { el, plural, say } from './ui.js';

/** @typedef {import('./map_camera.js').Spot} Spot */
/** @typedef {import('./map_source.js').Point} Point */

/** So many hits light up if it is not known which ones match, or if none does. */
const NEAREST = 30;
/** Least milliseconds between two scenes while points arrive. */
const CALM = 250;
const dark = matchMedia('(prefers-color-scheme: dark)');

/** An address takes only plain names.
 * @param {string} attribute */
const inLink = (attribute) => (/^[\w.-]+$/.test(attribute) ? attribute : '');

/** The hits that light up, and a sentence about them.
 * @param {Answered} search */
function litOf({ answer, query, order }) {
  const hits = answer.hits.filter(({ id }) => id !== query?.like).slice(0, 1000);
  if (order) hits.sort((one, other) => (other.score ?? 0) - (one.score ?? 0));
  const fitting = hits.filter(({ relevance = 0 }) => relevance >= ALIKE);
  const lit = fitting.length ? fitting : hits.slice(0, NEAREST);
  const sentence = fitting.length ? `${fitting.length >= 999 ? 'The best ' : ''}${plural(fitting.length, 'picture fits', 'pictures fit')}`
    : !hits.length ? 'Nothing found' : hits[0].relevance == null ? 'These come nearest' : 'Nothing fits well. These come nearest';
  return { ids: lit.map(({ id }) => id), sentence };
}

class MapView {
  /** @type {Maybe<string>} */ collection = null;
  /** @type {Maybe<Rest.Field>} */ field;
  /** @type {Maybe<Samples>} */ samples;
  /** @type {Maybe<State>} */ search;
  /** The answer whose hits are `lit`. @type {Maybe<Answer>} */
  answer;
  /** @type {Point[]} */ lit = [];
  /** The attribute that colors the points; empty for the clusters. */
  attribute = '';
  /** The category that is shown alone. @type {string | null} */
  single = null;
  /** The count of the job when the samples were loaded. */
  placed = 0;
  /** The user has moved the camera, so arriving points must not. */
  steered = false;
  isShown = false;
  composing = 0;
  preview = new Preview();
  /** @type {Record<string, AbortController>} */ running = {};

  /** @param {HTMLElement} root @param {PageActions} page */
  constructor(root, page) {
    this.page = page;
    this.canvas = new MapCanvas({ moved: () => this.preview.hide(), rested: () => this.#look() });
    this.making = new Making({ found: (...found) => this.#found(...found), failed: (error) => this.#failed(error) });
    this.side = new Side(this.making.progress, { color: (attribute) => this.#color(attribute), single: (name) => this.#single(name), clear: page.clear });
    this.side.relayNotices();
    const { camera } = this.canvas;
    const tools = toolsOf(camera);
    this.stage = el('div', { id: 'map-stage' }, this.canvas.root, el('i', { className: 'sight' }), tools.root, this.side.selecting, this.preview.root);
    this.body = el('div', { id: 'map-body' }, this.side.root, this.stage);
    root.append(this.body, this.making.offer);
    for (const name of ['pointerdown', 'wheel', 'keydown']) this.stage.addEventListener(name, () => { this.steered = true; }, { capture: true, passive: true });
    this.gestures = new Gestures(this.canvas.root, camera, {
      wantsLasso: () => tools.lasso.ariaPressed === 'true',
      hover: (at) => this.#hover(at),
      loop: (path, closed) => this.#loop(path, closed),
      choose: (at, toggles, reach) => {
        const id = (this.canvas.pointAt(at) ?? this.canvas.pointAt(at, reach))?.id;
        this.preview.hide();
        if (id === undefined) return;
        if (!toggles) page.open(id);
        else selection[selection.has(id) ? 'delete' : 'add']([id]);
      },
    });
    dark.addEventListener('change', () => this.#compose());
    // Emptying the selection also ends a lasso that is still adding to it.
    selection.listen(() => selection.size || this.running.lasso?.abort());
  }

  /** @param {string | undefined} collection @param {string | undefined} attribute @param {State} search */
  show(collection, attribute, search) {
    if (collection !== this.collection) this.#forget();
    if (collection !== this.collection || !this.isShown) this.making.follow(collection);
    if ((attribute ?? '') !== inLink(this.attribute)) Object.assign(this, { attribute: attribute ?? '', single: null });
    Object.assign(this, { collection, search, isShown: true });
    this.#follow();
  }

  leave() {
    this.isShown = false;
    this.making.follow(null);
  }

  /** Attributes have changed, so the points must be loaded again. */
  outdate() {
    this.outdated = true;
    if (this.isShown) this.making.follow(this.collection);
  }

  #forget() {
    this.samples?.close();
    for (const one of Object.values(this.running)) one.abort();
    Object.assign(this, { samples: null, field: null, answer: null, lit: [], attribute: '', single: null, steered: false });
    this.side.tell();
    this.#compose();
  }

  /** Ends the running task of this name, and returns the signal for the next.
   * @param {string} task */
  #begin(task) {
    this.running[task]?.abort();
    this.running[task] = new AbortController();
    return this.running[task].signal;
  }

  /** The page shows errors of the filter below its field.
   * @param {Problem} error */
  #failed(error) {
    if (error.name !== 'AbortError' && !error.aboutFilter) this.side.tell(error.message);
  }

  /** @param {Rest.Field | undefined} field @param {number} placed @param {boolean} isRunning */
  #found(field, placed, isRunning) {
    this.body.hidden = !field;
    if (!field || !this.collection) return this.#forget();
    // A job that is through adds a few pictures at a time, which are not worth loading a large sample again.
    const grown = isRunning ? placed > 2 * this.placed : placed > this.placed && (this.samples?.ground.complete || placed > 1.02 * this.placed);
    if (this.samples && field.id === this.field?.id && !grown && !this.outdated) return;
    this.samples?.close();
    if (this.outdated) this.side.tell();
    Object.assign(this, { field, placed, answer: null, outdated: false });
    this.samples = new Samples(new Source(this.collection, field.name), {
      changed: () => { this.composing ||= setTimeout(() => this.#compose(), this.canvas.scene.points.length && this.samples?.loading ? CALM : 0); },
      failed: (error) => {
        this.outdated ||= !error.refused;
        this.#failed(error);
      },
    });
    this.#follow();
  }

  /** Applies the page's filter and search. */
  async #follow() {
    const { samples, search, canvas: { camera } } = this;
    if (!samples || !search) return;
    samples.narrow(search.filter);
    this.#look();
    const answer = hasQuery(search) ? search.answer : null;
    if (answer && answer === this.answer) return this.#compose();
    this.answer = answer;
    const { ids, sentence } = answer ? litOf({ ...search, answer }) : { ids: [], sentence: '' };
    try {
      this.lit = await samples.source.find(ids, this.#begin('hits'));
    } catch (error) {
      return this.#failed(/** @type {Problem} */ (error));
    }
    this.side.search(answer && search, `${sentence}${this.lit.length < ids.length ? `; ${ids.length - this.lit.length} are not on the map yet` : ''}`);
    if (this.lit.filter((point) => holds(camera.area(), point)).length < this.lit.length / 2) camera.fit();
    this.#compose();
  }

  /** Gives the canvas and the legend what is known now. */
  #compose() {
    clearTimeout(this.composing);
    this.composing = 0;
    const { samples, canvas, single } = this;
    // Until a new sample has points, the old scene is better than none.
    if (samples?.whole.loading && !samples.whole.points.length) return;
    const ground = samples?.ground.points ?? [];
    const cluster = `${this.field?.name}.cluster`;
    const attribute = this.attribute || cluster;
    const coloring = coloringOf(ground, attribute, dark.matches, attribute === cluster ? this.field?.words : undefined);
    /** @param {Point} point */
    const isChosen = ({ values }) => single === null || `${values[attribute]}` === single;
    const points = (samples?.points ?? []).filter(isChosen);
    const isPart = single !== null || samples?.whole !== samples?.ground;
    const clusters = clustersOf((samples?.whole.points ?? []).filter(isChosen), cluster);
    const others = new Set([...attributesOf(ground), attribute].filter((name) => name !== cluster));
    this.side.offer([['', 'cluster'], ...[...others].map((name) => /** @type {[string, string]} */ ([name, name]))], this.attribute);
    this.side.explain(coloring, single);
    this.page.drew(ground);
    if (ground.length > 1 && !this.steered && canvas.measure()) this.#frame(ground);
    canvas.show({ collection: this.collection ?? '', points, faint: isPart ? ground : [], lit: this.lit, clusters, colorOf: (point) => coloring.colors[coloring.of(point)] });
    this.#count();
  }

  /** @param {Point[]} ground */
  #frame(ground) {
    const { camera } = this.canvas;
    // The first page alone, so that the map stands still while the others arrive.
    const home = around(ground.slice(0, ground.length < 3000 && this.samples?.ground.complete ? undefined : 1000));
    if (covers(home, camera.home) && covers(camera.home, home) && Math.abs(camera.zoom - 1) < 1e-6) return;
    camera.home = home;
    camera.fit(home, { gently: false });
  }

  /** Loads the points and the count for the view. */
  async #look() {
    const { samples, canvas: { camera } } = this;
    if (!samples || !this.isShown) return;
    const [area, signal] = [camera.counted, this.#begin('count')];
    samples.look(area, camera.area(0.1));
    this.inView = samples.allIn(area)?.length ?? await samples.source.count(area, signal).catch((error) => { this.#failed(error); });
    if (!signal.aborted) this.#count();
  }

  #count() {
    const { samples, canvas: { camera } } = this;
    const area = camera.counted;
    const all = samples?.allIn(area)?.length ?? this.inView;
    this.stage.ariaBusy = `${!samples || samples.loading || this.composing > 0}`;
    if (samples && all !== undefined) this.side.count(samples.points.filter((point) => holds(area, point)).length, all, area === WHOLE);
  }

  /** @param {string} attribute */
  #color(attribute) {
    Object.assign(this, { attribute, single: null });
    history.replaceState(history.state, '', inLink(attribute) ? `#/map/${attribute}` : '#/map');
    this.#compose();
  }

  /** @param {string} name */
  #single(name) {
    this.single = name === this.single ? null : name;
    this.steered = true;
    this.#compose();
    if (!this.attribute) this.canvas.camera.fit(this.canvas.scene.clusters.find((cluster) => cluster.name === this.single)?.area);
  }

  /** @param {Spot | null} at */
  #hover(at) {
    const { canvas } = this;
    const point = at && canvas.pointAt(at);
    canvas.root.classList.toggle('over', Boolean(point));
    if (!at || !point) return this.preview.hide();
    const about = [`${this.field?.name}.cluster`, this.attribute].map((name) => inShort(point.values[name])).filter(Boolean).join(' · ');
    this.preview.show(canvas.scene.collection, point.id, about, at, canvas.camera);
  }

  /** @param {Spot[]} path @param {boolean} closed */
  async #loop(path, closed) {
    const { canvas, samples } = this;
    const outline = path.map((at) => canvas.camera.toMap(at));
    this.preview.hide();
    canvas.outline = outline;
    canvas.draw();
    if (!closed) return;
    // A further lasso leaves the running ones alone.
    const signal = this.running.lasso?.signal.aborted === false ? this.running.lasso.signal : this.#begin('lasso');
    const note = samples && outline.length > 2 && await this.side.whileSelecting(selectInside(samples, outline, signal).catch((error) => this.#failed(error)));
    if (note) say(note, { shown: true });
    if (canvas.outline === outline) canvas.outline = [];
    canvas.draw();
  }
}

/** @param {HTMLElement} root @param {unknown} _ @param {PageActions} page */
export const open = (root, _, page) => new MapView(root, page);
