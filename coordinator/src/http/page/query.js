// Turns a state of the page into a search. A state is:
// { collection, filter, query: null | { like } | { file, name }, image, part, text, marks: [{ id, way }], models, alike, distinct, answer, scroll }.
import { list, search } from './api.js';
import { cutOut } from './crop.js';
import { thumbnail } from './thumbnails.js';

const LARGE = 4e6;
/** Weight of a mark; the query has weight 1. */
const WEIGHTS = { more: 1, less: -0.5 };
/** Hits with at least this relevance match their query. The server sees to that, for every calibrated model. */
export const ALIKE = 0.5;

/** Whether a state has a query. */
export const hasQuery = ({ query, text, marks }) => Boolean(query || text || marks.length);

/** The query's decoded picture; null if the browser cannot decode it. The server may still be able to. */
export async function pictureOf(collection, query) {
  if (!query) return null;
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

/** All pictures, page by page. `more()` loads the next ones into `hits`; null at the end. */
async function all(collection, options, signal) {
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

export async function answerTo(state, signal) {
  const { collection, filter, query, image, part, text, marks, models, alike, distinct } = state;
  const narrowed = filter ? { filter } : {};
  if (!hasQuery(state)) return all(collection, narrowed, signal);
  const file = query?.file;
  const cut = image && (part || (file && (marks.length || text || file.size > LARGE)));
  const picture = cut ? await cutOut(image, part) : file;
  const parts = [
    picture ? { picture } : query && { like: query.like },
    text && { text },
    ...marks.map(({ id, way }) => ({ like: id, weight: WEIGHTS[way] })),
  ];
  return search(collection, parts.filter(Boolean), { k: 1000, models, ...narrowed, ...(alike && { min_relevance: ALIKE }), ...(distinct && { distinct }), signal });
}
