// Turns a state of the page into a search.
import { counts, list, named, recommend, search } from './api.js';
import { cutOut } from './crop.js';
import { periodsOf } from './dates.js';
import { inOrder, orderedBy } from './order.js';
import { thumbnail } from './thumbnails.js';
import { present, sure } from './ui.js';

/** Files with more bytes are scaled down. The limit is lower with a frame, because each of its moves sends the picture again. */
const LARGE = 4e6;
const LARGE_IF_FRAMED = 3e5;
/** Weight of a mark; the query has weight 1. */
const WEIGHTS = { more: 1, less: -0.5 };
/** Each interest is a search for so many hits. */
const RECOMMENDED = 200;
/** Hits with at least this relevance match their query. The server sees to that, for every calibrated model. */
export const ALIKE = 0.5;

/** Most terms of a search. */
const TERMS = 16;

const HIDDEN = 'omma.duplicates.hidden';

/** Whether a state has a query.
 * @param {State} state */
export const hasQuery = ({ query, text, marks }) => Boolean(query || text || marks.length);

/** A whole state.
 * @param {Partial<State>} wanted */
export function stateFrom(wanted) {
  const state = { filter: '', under: '', order: '', query: null, text: '', marks: [], models: [], alike: false, distinct: false, ...wanted };
  state.alike &&= hasQuery(state);
  return state;
}

/** The query's decoded picture; null if the browser cannot decode it. The server may still be able to.
 * @param {string} collection @param {Query | null} query */
export async function pictureOf(collection, query) {
  if (!query) return null;
  /** @type {QueryImage} */
  const image = new Image();
  if (query.file) image.src = URL.createObjectURL(query.file);
  else {
    const small = thumbnail(collection, query.like);
    await small.ready;
    if (small.missing || !small.loaded) return null;
    image.src = small.image.src;
    image.foreign = small.foreign;
  }
  return image.decode().then(() => image, () => null);
}

/** The pictures of some lists, page by page. `more()` loads the next ones into `hits`; null at the end.
 * @param {string} collection @param {Params[]} lists @param {AbortSignal} [signal] */
async function all(collection, lists, signal) {
  /** @type {Answer} */
  const answer = { hits: [] };
  answer.more = async (stop) => {
    // An empty page may have successors.
    for (let images = []; answer.more && !images.length;) {
      const page = await list(collection, lists[0], stop);
      images = page.images;
      answer.hits.push(...images);
      answer.missing_counts = page.missing_counts;
      lists[0].page_token = page.next_page_token;
      if (!page.next_page_token) lists.shift();
      if (!lists.length) answer.more = null;
    }
  };
  await answer.more(signal);
  return answer;
}

/** Adds to a filter that hidden duplicates are left out, unless it already mentions them. The server then hides only those
 * whose kept copy passes the filter, so conditions for paging must be added outside of the result.
 * @param {string} filter */
const shownOf = (filter) => (filter.includes(HIDDEN) ? filter : `not ${HIDDEN} = true${filter && ` and (${filter})`}`);

/** The periods of a timeline: months, or years if there are too many of these. Null if there can be none.
 * @param {string} collection @param {string} filter @param {AbortSignal} [signal] */
async function datesOf(collection, filter, signal) {
  const months = await periodsOf(collection, filter, 'month', { signal });
  const dates = months.truncated ? await periodsOf(collection, filter, 'year', { signal }) : months;
  return dates.truncated || !dates.periods.length ? { count: dates.count } : { count: dates.count, dates };
}

/** The condition that an attribute is a number or a time.
 * @param {string} name */
const orderable = (name) => `${name} < 0 or ${name} >= 0 or ${name} >= 0001-01-01T00:00:00Z`;

/** All pictures in a state's order. Those without a number or a time to be ordered by come last.
 * @param {State} state @param {AbortSignal} [signal] @returns {Promise<Answer>} */
async function allShown(state, signal) {
  const { filter, order } = state;
  const [collection, shown, name] = [sure(state.collection), shownOf(filter), orderedBy(state)];
  /** @type {Params[]} */
  const lists = name ? [{ filter: shown, order_by: order }, { filter: `(${shown}) and not (${orderable(named(name))})` }] : [{ filter: shown }];
  // An error must quote the filter as the user has typed it.
  const listing = all(collection, lists, signal).catch(async (error) => {
    if (filter) await list(collection, { filter, page_size: 1 }, signal);
    throw error;
  });
  // Both are asked at once, so that a collection without dates is no slower for it.
  const [answer, counted] = await Promise.all([listing, ['', '-taken'].includes(order) ? datesOf(collection, shown, signal).catch(() => null) : null]);
  return counted?.dates ? { hits: [], missing_counts: answer.missing_counts, ...counted } : Object.assign(answer, counted);
}

/** Whether each collection has pictures with dates. @type {Map<string, boolean>} */
const dated = new Map();

/** How many pictures pass a state's filter, and whether its collection has dates. The page can do without both, so this never fails.
 * @param {State} state @param {Promise<Answer>} answering @returns {Promise<Partial<State>>} */
export async function factsOf(state, answering) {
  const [collection, { filter }] = [sure(state.collection), state];
  const { count, dates } = hasQuery(state) ? { count: undefined, dates: undefined } : await answering;
  if (dates || (count !== undefined && !filter && !dated.get(collection))) dated.set(collection, Boolean(dates));
  /** @param {string} filter */
  const passing = (filter) => counts(collection, { filter }, { quiet: true, signal: AbortSignal.timeout(2000) }).then((answer) => answer.image_count, () => undefined);
  const [passed, withDate] = await Promise.all([filter ? count ?? passing(shownOf(filter)) : undefined, dated.has(collection) ? undefined : passing('exists(taken)')]);
  if (withDate !== undefined) dated.set(collection, withDate > 0);
  return { passed, dated: dated.get(collection) };
}

/** The query's picture as a part of a search. With a box, the server verifies the hits, which finds the thing exactly.
 * @param {Query} query @param {State} state @returns {Promise<Target>} */
async function target({ like, file }, { image, part, text, marks }) {
  const box = part ? { box: [part.x, part.y, part.w, part.h] } : {};
  if (!file) return { image_id: like, ...box };
  if (!image || !(marks.length || text || file.size > (part ? LARGE_IF_FRAMED : LARGE))) return { picture: file, ...box };
  return { picture: await cutOut(image, part), ...(part && { box: [0, 0, 1, 1] }) };
}

/** @param {State} state @param {AbortSignal} [signal] @returns {Promise<Answer>} */
export async function answerTo(state, signal) {
  if (!hasQuery(state)) return allShown(state, signal);
  const answer = await hitsOf(state, signal);
  return { ...answer, hits: inOrder(answer.hits, state, ({ relevance = ALIKE }) => relevance >= ALIKE) };
}

/** @param {State} state @param {AbortSignal} [signal] @returns {Promise<Answer>} */
async function hitsOf(state, signal) {
  const { filter, query, text, marks, models, alike, distinct } = state;
  const collection = sure(state.collection);
  /** @type {{ filter?: string }} */
  const narrowed = filter ? { filter } : {};
  const by = orderedBy(state);
  /** @param {Mark['way']} wanted */
  const marked = (wanted) => marks.filter(({ way }) => way === wanted).map(({ id }) => id);
  const dislikes = marked('less');
  const likes = [query?.like, ...marked('more')].filter((id) => id && !dislikes.includes(id));
  // The sum of boots and a teapot is neither.
  if (likes.length > 1 && !(text || query?.file || state.part || (models[1] && marks.length < TERMS))) {
    const answer = await recommend(collection, { likes, dislikes, k: RECOMMENDED, field: models[0], collapse_duplicates: distinct, attribute_names: by ? [by] : [], ...narrowed }, signal);
    /** @param {boolean} fit */
    const are = (fit) => answer.hits.filter(({ relevance = ALIKE }) => (relevance >= ALIKE) === fit);
    return { ...answer, hits: [...are(true), ...(alike ? [] : are(false))] };
  }
  const parts = [
    query && await target(query, state),
    text && { text },
    ...marks.map(({ id, way }) => ({ image_id: id, weight: WEIGHTS[way] })),
  ];
  return search(collection, present(parts), { k: 1000, models, ...narrowed, ...(text && { parse_dates: true }), ...(by && { attribute_names: by }), ...(alike && { min_relevance: ALIKE }), ...(distinct && { collapse_duplicates: true }), signal });
}
