// The page's controller. It shows the state in the URL, and keeps earlier states for the Back button.
import { collection as loadCollection, collections } from './api.js';
import { fieldError, misspelled, refuseWords, showBar, showPlace, startBar } from './bar.js';
import { ClusterView } from './cluster.js';
import { startKeys } from './dialogs.js';
import { JobLine } from './jobs.js';
import { latestSearch } from './latest_search.js';
import { whyNot } from './models.js';
import { orderedBy } from './order.js';
import { showBrowsing, showEmpty, showInvitation, showQuery, showSum, tellError } from './panel.js';
import { choosePicture, takePictures } from './picture_input.js';
import { Pictures } from './pictures.js';
import { refuse, tellProblem } from './problems.js';
import { ALIKE, answerTo, factsOf, hasQuery, pictureOf, stateFrom } from './query.js';
import { addressOf, readAddress } from './route.js';
import { offerSelection } from './selection.js';
import { knowSource } from './thumbnails.js';
import { $, loadView, sure, travel } from './ui.js';
import { addPictures } from './upload.js';
import { Viewer } from './viewer.js';
import { expect } from './wall.js';

const panel = $('#panel');
/** @type {Map<number | undefined, Answered>} */ const states = new Map();
/** @type {Rest.Collection[]} */ let known = [];
/** @type {Answered | null} */ let current = null;
/** The requested state, while it is loading. @type {State | null} */
let loading = null;
const latest = () => sure(loading ?? current);
let turn = 0;
/** @type {AbortController | null} */ let running = null;
/** The promised views whose scripts are loaded when they are first needed. @type {Record<string, Promise<View | undefined> | null>} */
const later = { duplicates: null, events: null, map: null };
/** The pictures on the map. @type {Hit[]} */
let mapped = [];

const info = (name = current?.collection) => known.find((one) => one.name === name);
const pictures = new Pictures(panel, { open: (hit) => openHit(hit.id), act: (what, hit, tile) => act(what, hit.id, $('img', tile)) });
const viewer = new Viewer($('#viewer'), { close: closeHit, step: stepHit, act: (what, id) => act(what, id, viewer.picture) });
const cluster = new ClusterView($('#cluster'), $('#state'));
const jobLine = new JobLine($('#job'), async (name) => {
  await refresh(name);
  if (name === current?.collection) showPlace(known, name, current.passed);
  return info(name);
});

/** Starts the search early. Returns null if the query is a file, which must be decoded first.
 * @param {State} state @param {AbortSignal} [signal] */
function askAhead(state, signal) {
  const answer = state.collection && !state.query?.file ? answerTo(state, signal) : null;
  answer?.catch(() => {});
  return answer;
}

/** Searches, unless `ahead` has the answer, then shows the result, and `note`. The page does not change before that.
 * @param {Partial<State>} wanted @param {Going} going @returns {Promise<void>} */
async function go(wanted, { how = history.state?.opened ? 'replace' : 'push', from = null, wait = 1000, ahead = null, note = '' } = {}) {
  const next = /** @type {Answered} */ (stateFrom(wanted));
  const { collection, filter, query, text } = next;
  const mine = ++turn;
  loading = next;
  running?.abort();
  running = new AbortController();
  document.body.classList.add('busy');
  try {
    const early = ahead ?? askAhead(next, running.signal);
    // The thumbnails need not wait for the other requests.
    early?.then(({ hits }) => expect(hits, sure(collection)), () => {});
    if (collection !== current?.collection && !(current === null && info(collection)?.image_count !== undefined)) await refresh(collection);
    // The count is unknown while a shard group has no leader.
    const total = info(collection)?.image_count ?? (collection ? 1 : 0);
    next.image ??= await pictureOf(sure(collection), query);
    const answering = Number(total) === 0 ? null : early ?? answerTo(next, running.signal);
    const [answer, facts] = await Promise.all([answering ?? { hits: [] }, answering && factsOf(next, answering)]);
    if (mine !== turn) return;
    Object.assign(next, { answer }, facts);
    // The URL changes before the pictures load: during that, a change would take 30 ms.
    next.key = Math.random();
    states.set(next.key, next);
    if (states.size > 60) states.delete(states.keys().next().value);
    history[`${how}State`](historyOf(next), '', addressOf(next));
    await pictures.prepare(next);
  } catch (thrown) {
    const error = /** @type {Problem} */ (thrown);
    if (mine !== turn || error.name === 'AbortError') return;
    if (!error.passing) loading = null;
    if (error.reason === 'NOT_CALIBRATED' && next.alike) return await go({ ...next, alike: false }, { how, from });
    if (error.aboutModel && next.models.length) {
      await refresh(collection);
      if (mine === turn) await go({ ...next, models: [] }, { how, from, note: whyNot(next, error) });
      return;
    }
    if (error.aboutPicture && query?.file && !text) {
      const rejection = `${query.name}: ${error.message}`;
      if (current && hasQuery(current)) refuse(rejection);
      else await go({ collection, filter, rejection }, { how: 'replace' });
      return;
    }
    if (collection !== current?.collection && hasQuery(next) && error.refused && !error.aboutFilter) await go({ collection, filter }, { how });
    else if (!current) render({ ...stateFrom({ collection, filter }), answer: { hits: [] } });
    if (text && error.refused && !error.aboutFilter) refuseWords(info(collection), text, error);
    else tellProblem(error, () => mine === turn && go(next, { how, from, wait: Math.min(wait * 2, 15000) }), wait);
    return;
  } finally {
    if (mine === turn) document.body.classList.remove('busy');
  }
  if (mine !== turn) return;
  await travel(from?.isConnected ? from : null, () => render(next), () => $('li:last-child img', panel) ?? $('.picture img', panel));
  if (note) tellError(note);
}

/** @param {State | null} state */
const historyOf = (state) => ({ key: state?.key, upload: Boolean(state?.query?.file) });

/** @param {Maybe<string>} name */
async function refresh(name) {
  const fresh = name && await loadCollection(name, { signal: AbortSignal.timeout(3000) }).catch(() => null);
  if (fresh) known = known.map((one) => (one.name === name ? { ...one, ...fresh } : one));
}

/** @param {Answered} state */
function render(state) {
  const { collection, filter, query, text, scroll = 0 } = state;
  current = state;
  loading = null;
  viewer.close();
  const focused = sure(document.activeElement);
  showBar(known, state);
  jobLine.follow(collection);
  const total = info()?.image_count;
  $('#file').multiple = Number(total ?? (known.length ? 1 : 0)) === 0;
  const title = text || (query && `Like ${query.like ?? query.name}`);
  document.title = title ? `${title} – Omma` : 'Omma';
  if ($('#file').multiple) showEmpty(panel, collection);
  else if (hasQuery(state)) showQuery(panel, state, info(), { changed: reframe, refine, clear: () => newSearch() });
  else showBrowsing(panel, state, info(), refine);
  showHits(state, scroll);
  if (collection && filter) misspelled(collection, filter).then((problem) => problem && state === current && fieldError('filter', problem), () => {});
  // Keeps the focus for keyboard users.
  if (!focused.isConnected) (document.getElementById(focused.id) ?? $('.show'))?.focus({ preventScroll: true });
}

/** @param {Answered} state @param {number | null} scroll */
function showHits(state, scroll = null) {
  const { collection, query, answer } = state;
  const hits = query ? answer.hits.filter(({ id }) => id !== query.like) : answer.hits;
  // Without a query or a calibration, it is not known which pictures match.
  const end = hits[0]?.relevance == null ? undefined : hits.filter(({ relevance = 0 }) => relevance >= ALIKE).length;
  if ($('#sum')) showSum(state, hits.length, end, info());
  if (readAddress().map) {
    pictures.empty(sure(collection));
    return void showLater('map', readAddress());
  }
  const total = answer.more ? Number((state.filter ? state.passed : info()?.image_count) ?? 0) : 0;
  pictures.show(state, hits, { collection: sure(collection), under: state.under || orderedBy(state), source: answer, total, end, scroll });
}

const searchFramed = latestSearch(async () => {
  const asked = sure(current);
  const answer = await answerTo(asked);
  if (!(await pictures.wall.prepare(answer.hits, sure(asked.collection), 60)) || asked !== current) return;
  asked.answer = answer;
  tellError();
  showHits(asked);
}, (error) => {
  const asked = current;
  tellProblem(error, () => asked === current && searchFramed());
});

let writing = 0;
/** @param {Maybe<Part>} part */
function reframe(part) {
  const state = sure(current);
  state.part = part;
  searchFramed();
  clearTimeout(writing);
  writing = setTimeout(() => state === current && viewer.id === null && !readAddress().view && history.replaceState(history.state, '', addressOf(state)), 300);
}

/** Starts another search in the same collection, with the same filter and models.
 * @param {Partial<State>} [wanted] @param {Going} [options] */
function newSearch(wanted, options) {
  const { collection, filter, under, models, alike, distinct } = latest();
  return go({ collection, filter, under, models, alike, distinct, ...wanted }, options);
}
/** Repeats the search with some changes.
 * @param {Partial<State>} change @param {Going} [options] */
const refine = (change, options) => go({ ...latest(), scroll: 0, ...change }, options);

/** Actions on a picture: search for similar ones, or mark it as wanted or unwanted.
 * @param {Act} what @param {string} id @param {Maybe<HTMLElement>} from */
function act(what, id, from) {
  if (what === 'like') return newSearch({ query: { like: id } }, { from });
  // The order of all pictures is not meant for hits.
  return refine({ order: hasQuery(latest()) ? latest().order : '', marks: [...latest().marks.filter((mark) => mark.id !== id), { id, way: what }] }, { from });
}

/** New words start a new search.
 * @param {string} text */
const ask = (text) => current && (loading || text !== current.text) && newSearch({ text });

/** @param {string} id */
async function openHit(id, { address = true } = {}) {
  const show = () => viewer.show(id, { collection: sure(current?.collection), state: sure(current), around: pictures.shown.around(id) });
  const opened = viewer.id !== null;
  if (address) history[opened ? 'replaceState' : 'pushState']({ ...historyOf(current), opened: opened ? history.state?.opened : true }, '', addressOf(sure(current), id));
  await (opened ? show() : travel(pictures.shown.tile(id)?.querySelector('img'), show, () => viewer.picture));
}

function closeHit() {
  if (history.state?.opened) return history.back();
  history.replaceState(historyOf(current), '', addressOf(sure(current)));
  return restoreFromUrl();
}

/** @param {number} way */
async function stepHit(way) {
  const from = sure(viewer.id);
  const next = (await pictures.shown.around(from))[1 + way];
  if (next && viewer.id === from) openHit(next.id);
}

/** @param {File[]} files */
async function take(files) {
  if (readAddress().view) await leaveView();
  if (!current) return;
  if (!panel.classList.contains('empty')) {
    await newSearch({ query: { file: files[0], name: files[0].name } });
    return;
  }
  const tell = (/** @type {number} */ done, /** @type {number} */ all) => tellError(`Adding picture ${done} of ${all}.`);
  const problems = await addPictures(current.collection ?? 'photos', known.length > 0, files, tell).catch((error) => [error.message]);
  if (problems.length < files.length) await start();
  tellError(problems.slice(0, 3).join(' '));
}

function leaveView() {
  const { collection } = readAddress().state;
  // The view may have gone to another collection.
  const state = current && (!collection || collection === current.collection) ? current : null;
  history.pushState(historyOf(state), '', addressOf(state ?? stateFrom({ collection })));
  return restoreFromUrl();
}

/** Shows or leaves one of the `later` views.
 * @param {string} name @param {ReturnType<typeof readAddress>} address */
async function showLater(name, { view, map, kind, state }) {
  if ((map ? 'map' : view) !== name) return later[name]?.then((loaded) => loaded?.leave());
  // Earlier answers may have pictures that are hidden now.
  const changed = () => states.forEach((one) => { one.stale = hasQuery(one); });
  later[name] ??= /** @type {Promise<Opener<View>>} */ (loadView(name)).then(({ open }) => open($(`#${name}`), changed, { open: openHit, clear: () => newSearch(), drew: (points) => { mapped = points; } })).catch(() => {
    $(`#${name}`).textContent = 'This view could not be loaded. Please reload the page.';
    return undefined;
  });
  const collection = info(state.collection)?.name ?? await firstFull();
  await refresh(collection);
  const loaded = await later[name];
  if ($(`#${name}`).hidden) return;
  if (!map) showPlace(known, collection);
  loaded?.show(collection, kind, current?.collection === collection ? current : state);
}

/** The first collection that has pictures, if one of the first ten does; otherwise the first. */
async function firstFull() {
  for (const { name } of known.slice(0, 10)) {
    await refresh(name);
    if (info(name)?.image_count !== 0) return name;
  }
  return known[0]?.name;
}

/** Shows the state in the URL. Restores earlier states. `ahead`: the promised answer, if the search has started already.
 * @param {Going['ahead']} [ahead] */
async function restoreFromUrl(ahead) {
  const to = readAddress();
  const wasMapped = document.body.classList.contains('mapped');
  for (const view of ['search', 'cluster', ...Object.keys(later)]) {
    const isShown = view === (to.view ?? (to.map ? 'map' : 'search'));
    $(`#${view}`).hidden = !isShown;
  }
  document.body.classList.toggle('away', Boolean(to.view));
  document.body.classList.toggle('mapped', Boolean(to.map));
  cluster.show(to.view === 'cluster');
  for (const name in later) showLater(name, to);
  if (to.view) return;
  const state = states.get(history.state?.key);
  const was = viewer.id;
  if (!state) {
    const lost = history.state?.upload;
    const asked = to.state.collection;
    const collection = info(asked)?.name ?? await firstFull() ?? null;
    await go({ ...to.state, collection }, { how: 'replace', ahead: collection === asked ? ahead : null });
    if (asked && asked !== collection) tellError(`There is no collection ${asked} here.`);
    if (lost) tellError('Your picture is not kept in the address. Please drop it again.');
  } else if (state.stale) {
    await go({ ...state, stale: false }, { how: 'replace' });
  } else if (state !== current || wasMapped !== Boolean(to.map)) {
    // Going back cancels a running search.
    turn += 1;
    running?.abort();
    document.body.classList.remove('busy');
    await pictures.prepare(state).catch(() => {});
    render(state);
  } else if (to.show === null) {
    showPlace(known, state.collection, state.passed);
    const close = () => {
      viewer.close();
      scrollTo({ top: sure(current).scroll ?? 0, behavior: 'instant' });
      if (was !== null) pictures.shown.focus(was);
    };
    await travel(was === null ? null : viewer.picture, close, () => $('img', pictures.shown.tile(was) ?? $('#drop')));
  }
  if (to.show !== null && to.show !== viewer.id && current?.collection) await openHit(to.show, { address: false });
}

async function start() {
  const late = setInterval(() => {
    // The page may be waiting for the user's key.
    if (current || $('#key').open) return;
    clearInterval(late);
    showInvitation(panel, { late: true });
    tellError('The server is slow to answer.');
  }, 1500);
  const to = readAddress();
  const ahead = to.view ? null : askAhead(stateFrom(to.state));
  try {
    known = await collections();
    known.forEach(knowSource);
  } catch (error) {
    clearInterval(late);
    if (!current) showInvitation(panel, {});
    tellProblem(/** @type {Problem} */ (error), start);
    return;
  }
  current = null;
  history.replaceState({ ...history.state, key: undefined }, '');
  await restoreFromUrl(ahead);
  clearInterval(late);
}

$('#unloaded').remove();
history.scrollRestoration = 'manual';
addEventListener('popstate', () => restoreFromUrl());
addEventListener('scroll', () => {
  if (current && viewer.id === null && !readAddress().view) current.scroll = scrollY;
}, { passive: true });
for (const link of [$('#home'), $('#back')]) {
  link.addEventListener('click', (event) => {
    event.preventDefault();
    if (readAddress().view) leaveView();
    else if (current) go({ collection: current.collection });
  });
}
for (const link of [$('#to-map'), $('#to-wall')]) {
  link.addEventListener('click', (event) => {
    event.preventDefault();
    // Unlike the link alone, this keeps an uploaded picture.
    history.pushState(historyOf(current), '', addressOf(current ?? readAddress().state, null, link.id === 'to-map' ? '#/map' : ''));
    restoreFromUrl();
  });
}
$('#choose').addEventListener('click', choosePicture);
startBar({
  choose: (collection) => {
    if (readAddress().view) return location.assign(`${addressOf(stateFrom({ collection }))}#/${readAddress().view}`);
    const { query, image, part, text, alike, distinct } = latest();
    return go({ collection, text, alike, distinct, ...(query?.file && { query, image, part }) });
  },
  ask,
  narrow: (filter) => current && (loading || filter !== current.filter) && refine({ filter }),
  caption: (under) => refine({ under }, { how: 'replace' }),
  sample: () => ({ info: info(), filter: current?.filter ?? '', captioned: current?.under, ids: (readAddress().map ? mapped : pictures.shown.hits).slice(0, 50).map(({ id }) => id) }),
});
offerSelection({
  search: async (ids) => {
    if (readAddress().view) await leaveView();
    newSearch(ids[1] ? { marks: ids.map((id) => ({ id, way: 'more' })) } : { query: { like: ids[0] } });
  },
  changed: () => {
    for (const state of states.values()) state.stale = true;
    later.map?.then((map) => map?.outdate?.());
    if (current && !readAddress().view) restoreFromUrl();
  },
});
takePictures(take);
startKeys();
start();
