// The page's controller. It shows the state in the URL, and keeps earlier states for the Back button.
import { collection as loadCollection, collections } from './api.js';
import { fieldError, refuseWords, showBar, showPlace, startBar } from './bar.js';
import { ClusterView } from './cluster.js';
import { startKeys } from './dialogs.js';
import { misspelt } from './facets.js';
import { JobLine } from './jobs.js';
import { latestSearch } from './latest_search.js';
import { whyNot } from './models.js';
import { showEmpty, showInvitation, showQuery, showSum, tellError } from './panel.js';
import { choosePicture, takePictures } from './picture_input.js';
import { ALIKE, answerTo, hasQuery, pictureOf } from './query.js';
import { addressOf, readAddress } from './route.js';
import { knowSource } from './thumbnails.js';
import { $, el, say, sure, travel } from './ui.js';
import { addPictures } from './upload.js';
import { Viewer } from './viewer.js';
import { Wall, expect } from './wall.js';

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
const later = { duplicates: null, events: null };

const info = (name = current?.collection) => known.find((one) => one.name === name);
const wall = new Wall($('#hits'), panel, { open: (hit) => openHit(hit.id), act: (what, hit, tile) => act(what, hit.id, $('img', tile)) });
const viewer = new Viewer($('#viewer'), { close: closeHit, step: stepHit, act: (what, id) => act(what, id, viewer.picture) });
const cluster = new ClusterView($('#cluster'), $('#state'));
const jobLine = new JobLine($('#job'), async (name) => {
  await refresh(name);
  if (name === current?.collection) showPlace(known, name);
  return info(name);
});

/** @param {Partial<State>} wanted */
function stateFrom(wanted) {
  const state = { filter: '', under: '', query: null, text: '', marks: [], models: [], alike: false, distinct: false, ...wanted };
  state.alike &&= hasQuery(state);
  return state;
}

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
    next.answer = Number(total) === 0 ? { hits: [] } : await (early ?? answerTo(next, running.signal));
    if (mine !== turn) return;
    // The URL changes before the pictures load: during that, a change would take 30 ms.
    next.key = Math.random();
    states.set(next.key, next);
    if (states.size > 60) states.delete(states.keys().next().value);
    history[`${how}State`](historyOf(next), '', addressOf(next));
    await wall.prepare(next.answer.hits, sure(collection));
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
      const refusal = `${query.name}: ${error.message}`;
      if (current && hasQuery(current)) refuse(refusal);
      else await go({ collection, filter, refusal }, { how: 'replace' });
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

/** Shows why a picture was refused. The old hits stay. If the message is out of view, it also appears at the bottom.
 * @param {string} sentence */
function refuse(sentence) {
  tellError(sentence);
  if (sure($('#notice')).getBoundingClientRect().bottom < 80) say(sentence, { shown: true });
}

/** Shows an error, and retries if that may help.
 * @param {Problem} error @param {() => void} again */
function tellProblem(error, again, wait = 2000) {
  if (error.aboutFilter) return fieldError('filter', error.message);
  tellError(error.passing ? `${error.message} Trying again.` : error.message);
  if (error.passing) setTimeout(again, sure(error.retryAfter) * 1000 || wait);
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
  else showInvitation(panel, { collection, total, sampled: state.answer.hits.length > 0, filter, refusal: state.refusal });
  showHits(state, scroll);
  if (collection && filter) misspelt(collection, filter).then((problem) => problem && state === current && fieldError('filter', problem), () => {});
  // Keeps the focus for keyboard users.
  if (!focused.isConnected) (document.getElementById(focused.id) ?? $('.show'))?.focus({ preventScroll: true });
}

/** @param {Answered} state @param {number | null} scroll */
function showHits(state, scroll = null) {
  const { collection, filter, under, query, answer } = state;
  const hits = query ? answer.hits.filter(({ id }) => id !== query.like) : answer.hits;
  // Without a query or a calibration, it is not known which pictures match.
  const end = hits[0]?.relevance == null ? undefined : hits.filter(({ relevance = 0 }) => relevance >= ALIKE).length;
  if ($('#sum')) showSum(state, hits.length, end, info());
  wall.show(hits, { collection: sure(collection), under, source: answer, total: answer.more && !filter ? Number(info()?.image_count ?? 0) : 0, end, scroll });
}

const searchFramed = latestSearch(async () => {
  const asked = sure(current);
  const answer = await answerTo(asked);
  if (!(await wall.prepare(answer.hits, sure(asked.collection), 60)) || asked !== current) return;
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
  return refine({ marks: [...latest().marks.filter((mark) => mark.id !== id), { id, way: what }] }, { from });
}

/** New words start a new search.
 * @param {string} text */
const ask = (text) => current && (loading || text !== current.text) && newSearch({ text });

/** @param {string} id */
async function openHit(id, { address = true } = {}) {
  const at = wall.hits.findIndex((hit) => hit.id === id);
  const show = () => viewer.show(id, { collection: sure(current?.collection), state: sure(current), hit: wall.hits[at], first: at < 1, last: at < 0 || !wall.hits[at + 1] });
  const opened = viewer.id !== null;
  if (address) history[opened ? 'replaceState' : 'pushState']({ ...historyOf(current), opened: opened ? history.state?.opened : true }, '', addressOf(sure(current), id));
  await (opened ? show() : travel(wall.tile(id)?.querySelector('img'), show, () => viewer.picture));
}

function closeHit() {
  if (history.state?.opened) return history.back();
  history.replaceState(historyOf(current), '', addressOf(sure(current)));
  return restoreFromUrl();
}

/** @param {number} way */
function stepHit(way) {
  const next = wall.hits[wall.hits.findIndex(({ id }) => id === viewer.id) + way];
  if (next) openHit(next.id);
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
async function showLater(name, { view, kind, state }) {
  if (view !== name) return later[name]?.then((loaded) => loaded?.leave());
  // Earlier answers may have pictures that are hidden now.
  const changed = () => states.forEach((one) => { one.stale = hasQuery(one); });
  later[name] ??= Promise.all([
    import(`./${name}.js`),
    new Promise((onload, onerror) => { document.head.append(el('link', { rel: 'stylesheet', href: `page/${name}.css`, onload, onerror })); }),
  ]).then(([{ open }]) => open($(`#${name}`), changed)).catch(() => {
    $(`#${name}`).textContent = 'This view could not be loaded. Please reload the page.';
  });
  const collection = info(state.collection)?.name ?? await firstFull();
  await refresh(collection);
  const loaded = await later[name];
  if (readAddress().view !== view) return;
  showPlace(known, collection);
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
  for (const view of ['search', 'cluster', ...Object.keys(later)]) {
    const isShown = view === (to.view ?? 'search');
    $(`#${view}`).hidden = !isShown;
  }
  document.body.classList.toggle('away', Boolean(to.view));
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
  } else if (state !== current) {
    // Going back cancels a running search.
    turn += 1;
    running?.abort();
    document.body.classList.remove('busy');
    await wall.prepare(state.answer.hits, sure(state.collection));
    render(state);
  } else if (to.show === null) {
    showPlace(known, state.collection);
    const close = () => {
      viewer.close();
      scrollTo({ top: sure(current).scroll ?? 0, behavior: 'instant' });
      if (was !== null) wall.focus(was);
    };
    await travel(was === null ? null : viewer.picture, close, () => $('img', wall.tile(was) ?? $('#drop')));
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
  sample: () => ({ collection: current?.collection, captioned: current?.under, ids: wall.hits.slice(0, 50).map(({ id }) => id) }),
});
takePictures(take);
startKeys();
start();
