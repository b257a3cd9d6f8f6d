// Turns a state of the page into a search.
import { list, recommend, search } from './api.js';
import { cutOut } from './crop.js';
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

const HIDDEN = 'omma.duplicates.hidden';

/** Whether a state has a query.
 * @param {State} state */
export const hasQuery = ({ query, text, marks }) => Boolean(query || text || marks.length);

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

/** All pictures, page by page. `more()` loads the next ones into `hits`; null at the end.
 * @param {string} collection @param {Params} options @param {AbortSignal} [signal] */
async function all(collection, options, signal) {
  /** @type {Answer} */
  const answer = { hits: [] };
  answer.more = async (stop) => {
    // An empty page may have successors.
    for (let images = []; answer.more && !images.length;) {
      const page = await list(collection, options, stop);
      images = page.images;
      answer.hits.push(...images);
      options.page_token = page.next_page_token;
      if (!options.page_token) answer.more = null;
    }
  };
  await answer.more(signal);
  return answer;
}

/** All pictures but the hidden duplicates, which a list would have, unless the filter asks for them.
 * @param {string} collection @param {Maybe<string>} filter @param {AbortSignal} [signal] */
function allShown(collection, filter, signal) {
  /** @param {string} filter */
  const by = (filter) => all(collection, { filter }, signal);
  if (filter?.includes(HIDDEN)) return by(filter);
  const shown = `not ${HIDDEN} = true`;
  // An error must quote the filter as the user has typed it.
  return filter ? by(`${shown} and (${filter})`).catch(() => by(filter)) : by(shown);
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
  const { filter, query, text, marks, models, alike, distinct } = state;
  const collection = sure(state.collection);
  /** @type {{ filter?: string }} */
  const narrowed = filter ? { filter } : {};
  if (!hasQuery(state)) return allShown(collection, filter, signal);
  /** @param {Mark['way']} wanted */
  const marked = (wanted) => marks.filter(({ way }) => way === wanted).map(({ id }) => id);
  const dislikes = marked('less');
  const likes = [query?.like, ...marked('more')].filter((id) => id && !dislikes.includes(id));
  // The sum of boots and a teapot is neither.
  if (likes.length > 1 && !(text || query?.file || state.part || models[1])) {
    const answer = await recommend(collection, { likes, dislikes, k: RECOMMENDED, field: models[0], collapse_duplicates: distinct, ...narrowed }, signal);
    /** @param {boolean} fit */
    const are = (fit) => answer.hits.filter(({ relevance = ALIKE }) => (relevance >= ALIKE) === fit);
    return { ...answer, hits: [...are(true), ...(alike ? [] : are(false))] };
  }
  const parts = [
    query && await target(query, state),
    text && { text },
    ...marks.map(({ id, way }) => ({ image_id: id, weight: WEIGHTS[way] })),
  ];
  return search(collection, present(parts), { k: 1000, models, ...narrowed, ...(alike && { min_relevance: ALIKE }), ...(distinct && { collapse_duplicates: true }), signal });
}
