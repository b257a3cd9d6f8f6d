// Translates the UI state into search and list requests.
//
// A target is one weighted part of a query: a text or an image. Feedback images are those that the user marked with
// "more like this" or "less like this". In the state, `query` is the query image, and `text` is the query text. The
// `taken` attribute is the time at which a photo was taken.
import { countImages, listImages, quoteAttribute, recommend, search } from './api.js';
import { loadAttributes, searchedAttributes } from './attributes.js';
import { catalog } from './catalog.js';
import { cropToJpeg } from './crop.js';
import { fetchDateHistogram } from './dates.js';
import { dropRepeatedPages, FIRST_OF_FILE, HIDDEN_ATTRIBUTE, listsWholeFiles } from './file_tiles.js';
import { sortAttribute, sortHits } from './order.js';
import { getThumbnail } from './thumbnails.js';
import { compact, nonNull } from './ui.js';

/**
 * Larger files are downscaled before upload. The limit is lower while cropping, because each adjustment of the crop
 * uploads the image again.
 */
const MAX_UPLOAD_BYTES = 4e6;
const MAX_CROPPED_UPLOAD_BYTES = 3e5;
/** The weights of feedback images, relative to a query weight of 1. */
const FEEDBACK_WEIGHTS = { more: 1, less: -0.5 };
/** The number of recommendations to request. The server runs a search of this size for each cluster of liked images. */
const RECOMMENDATION_COUNT = 200;
/** The minimum relevance of a good match. Relevance is a score from 0 to 1 that is comparable across models. */
export const MIN_GOOD_MATCH_RELEVANCE = 0.5;
/**
 * The minimum relevance of a possible match. The built-in model rates most images of a broad category, such as "dog",
 * below a good match, but above this. Unrelated images rarely reach it.
 */
export const MIN_POSSIBLE_MATCH_RELEVANCE = 0.25;
export const BUILT_IN_MODEL = 'efficientnet-lite0';

/** The server's limit on the number of targets in a search. */
const MAX_TARGETS = 16;
/** The number of hits that a search loads. It equals the size of the result set that the server counts facets in. */
const HIT_COUNT = 1000;

const COUNT_TIMEOUT_MS = 2000;
const FULL_IMAGE_BOX = [0, 0, 1, 1];

/** @param {State} state */
export const hasQuery = ({ query, text, feedback }) => Boolean(query || text || feedback.length);

/**
 * Creates a state, with defaults for all missing properties.
 * @param {Partial<State>} overrides
 */
export function createState(overrides) {
  const state = {
    filter: '',
    captionAttribute: '',
    order: '',
    query: null,
    text: '',
    feedback: [],
    models: [],
    goodMatchesOnly: false,
    hideDuplicates: false,
    ...overrides,
  };

  state.goodMatchesOnly &&= hasQuery(state);
  return state;
}

/**
 * Loads and decodes the query image. Returns null if the browser cannot decode it, although the server still might.
 * @param {string} collection
 * @param {Query | null} query
 */
export async function loadQueryImage(collection, query) {
  if (!query) return null;
  /** @type {QueryImage} */
  const image = new Image();
  if (query.file) {
    image.src = URL.createObjectURL(query.file);
  } else {
    const thumbnail = getThumbnail(collection, query.imageId);
    await thumbnail.ready;
    if (thumbnail.isMissing || !thumbnail.isLoaded) return null;
    image.src = thumbnail.image.src;
    image.isCrossOrigin = thumbnail.isCrossOrigin;
  }

  return image.decode().then(
    () => image,
    () => null,
  );
}

/**
 * Concatenates several listings into paginated results, and loads the first page.
 * @param {string} collection
 * @param {Params[]} listings
 * @param {AbortSignal} [signal]
 */
async function paginate(collection, listings, signal) {
  /** @type {Results} */
  const results = { hits: [] };
  results.loadMore = async (pageSignal) => {
    // An empty page is not necessarily the last one.
    for (let images = []; results.loadMore && !images.length; ) {
      const page = await listImages(collection, listings[0], pageSignal);
      images = page.images;
      results.hits.push(...images);
      results.missing_counts = page.missing_counts;
      listings[0].page_token = page.next_page_token;
      if (!page.next_page_token) listings.shift();
      if (!listings.length) results.loadMore = null;
    }
  };

  await results.loadMore(signal);
  return results;
}

/**
 * Extends a filter to exclude hidden duplicates, unless it already mentions them.
 *
 * In a group of duplicates, the user keeps one copy visible and hides the others. The server omits a hidden duplicate
 * only if the visible copy matches the other conditions in the same parentheses. Callers must therefore put the result
 * in parentheses before they add pagination conditions. Otherwise, a duplicate would reappear whenever its visible
 * copy is on another page.
 * @param {string} filter
 */
export const excludeHidden = (filter) =>
  filter.includes(HIDDEN_ATTRIBUTE) ? `(${filter})` : `not ${HIDDEN_ATTRIBUTE} = true${filter && ` and (${filter})`}`;

/**
 * Returns the filter for the images that a listing shows. Like `excludeHidden`, it needs parentheses of its own.
 * @param {State} state
 */
export function listingFilter(state) {
  const filter = excludeHidden(state.filter);
  return listsWholeFiles(state) ? `${FIRST_OF_FILE} = true and ${filter}` : filter;
}

/**
 * Counts images by month, or by year if there are too many months. Omits `dates` if no timeline can be shown.
 * @param {string} collection
 * @param {string} filter
 * @param {AbortSignal} [signal]
 */
async function fetchTimelineDates(collection, filter, signal) {
  const months = await fetchDateHistogram(collection, filter, 'month', { signal });
  const dates = months.truncated ? await fetchDateHistogram(collection, filter, 'year', { signal }) : months;
  return dates.truncated || !dates.periods.length ? { count: dates.count } : { count: dates.count, dates };
}

/**
 * Lists all images in the state's sort order. Images without the attribute come last.
 * @param {State} state
 * @param {AbortSignal} [signal]
 * @returns {Promise<Results>}
 */
async function browse(state, signal) {
  const { filter, order } = state;
  const collection = nonNull(state.collection);
  const hasWholeFiles = listsWholeFiles(state);
  const visibleFilter = listingFilter(state);
  const name = sortAttribute(state);
  /** @type {Params[]} */
  const listings = name
    ? [
        { filter: visibleFilter, order_by: order },
        { filter: `(${visibleFilter}) and not exists(${quoteAttribute(name)})` },
      ]
    : [{ filter: visibleFilter }];
  // On failure, retry with only the user's filter, so that the error quotes it as typed.
  const listing = paginate(collection, listings, signal).catch(async (error) => {
    if (filter) await listImages(collection, { filter, page_size: 1 }, signal);
    throw error;
  });
  // In the default order and in newest-first order ('-taken'), a timeline replaces the listing if the images have
  // dates. Request both in parallel, so that collections without dates are not slowed down.
  const [results, timeline] = await Promise.all([
    listing,
    ['', '-taken'].includes(order) ? fetchTimelineDates(collection, visibleFilter, signal).catch(() => null) : null,
  ]);
  return timeline?.dates
    ? { hits: [], missing_counts: results.missing_counts, hasWholeFiles, ...timeline }
    : Object.assign(results, { hasWholeFiles }, timeline);
}

/**
 * Resolves to the number of images that match the filter, if there is one. It is optional, so errors are ignored.
 * @param {State} state
 * @param {Promise<Results>} pendingResults
 */
export async function fetchFilteredCount(state, pendingResults) {
  if (!state.filter) return undefined;
  const { count } = hasQuery(state) ? { count: undefined } : await pendingResults;
  if (count !== undefined) return count;

  const body = { filter: excludeHidden(state.filter) };
  const counts = await countImages(nonNull(state.collection), body, { timeoutMs: COUNT_TIMEOUT_MS }).catch(() => null);
  return counts?.image_count;
}

/**
 * Converts the query image to a search target. Sending a box makes the server verify the hits geometrically.
 * @param {Query} query
 * @param {State} state
 * @returns {Promise<Target>}
 */
async function imageTarget({ imageId, file }, { image, crop, text, feedback }) {
  const box = crop ? { box: [crop.x, crop.y, crop.w, crop.h] } : {};
  if (!file) return { image_id: imageId, ...box };

  const maxBytes = crop ? MAX_CROPPED_UPLOAD_BYTES : MAX_UPLOAD_BYTES;
  const shouldDownscale = feedback.length || text || file.size > maxBytes;
  if (!image || !shouldDownscale) return { image: file, ...box };
  return { image: await cropToJpeg(image, crop), ...(crop && { box: FULL_IMAGE_BOX }) };
}

/** @param {Partial<Results>} results */
const minMatchRelevance = ({ hasPossibleMatches }) =>
  hasPossibleMatches ? MIN_POSSIBLE_MATCH_RELEVANCE : MIN_GOOD_MATCH_RELEVANCE;

/**
 * Whether a hit is a good match, or a possible one in results that have no better. Hits without a relevance always are.
 * @param {Hit} hit
 * @param {Partial<Results>} results
 */
export const isMatch = ({ relevance = 1 }, results = {}) => relevance >= minMatchRelevance(results);

/**
 * Whether a search has used only the built-in model, which underrates the images that a broad word describes.
 * @param {Results} results
 */
export const underratesText = ({ fields = [] }) =>
  fields.length > 0 &&
  fields.every((name) => catalog.info?.fields.find((field) => field.name === name)?.model.startsWith(BUILT_IN_MODEL));

/**
 * Runs a search. If a text has no good match, its possible matches take their place.
 * @param {State} state
 * @param {AbortSignal} [signal]
 * @returns {Promise<Results>}
 */
async function fetchMatches(state, signal) {
  const { query, feedback, goodMatchesOnly } = state;
  const results = await fetchHits(state, { signal });
  if (query || feedback.length || !underratesText(results) || results.hits.some((hit) => isMatch(hit))) return results;

  const wider = goodMatchesOnly
    ? await fetchHits(state, { signal, min_relevance: MIN_POSSIBLE_MATCH_RELEVANCE })
    : results;
  return { ...wider, hasPossibleMatches: wider.hits.some((hit) => isMatch(hit, { hasPossibleMatches: true })) };
}

/**
 * @param {State} state
 * @param {AbortSignal} [signal]
 * @returns {Promise<Results>}
 */
export async function fetchResults(state, signal) {
  if (!hasQuery(state)) return browse(state, signal);
  const results = await (usesRecommendations(state) ? fetchRecommendations : fetchMatches)(state, signal);
  const hits = listsWholeFiles(state) ? dropRepeatedPages(results.hits, catalog.info?.fields ?? []) : results.hits;
  // Sorting on the server would drop the less relevant hits, or mix them with the matches.
  return { ...results, hits: sortHits(hits, state, (hit) => isMatch(hit, results)) };
}

/**
 * Counts the facets of a search's matches. If it has none, counts those of the closest results.
 * @param {LoadedState} state
 * @param {Rest.Facet[]} facets
 * @param {AbortSignal} signal
 */
export async function fetchFacetCounts(state, facets, signal) {
  const { results } = state;
  const { hits } = results;
  const hasOnlyPoorMatches = hits.length > 0 && !hits.some((hit) => isMatch(hit, results));
  // The server has no default minimum if it searches by keywords alone.
  const isCalibrated = hits.some(({ relevance }) => relevance !== undefined);
  const matchMinimum = isCalibrated && !state.query ? { min_relevance: minMatchRelevance(results) } : {};
  // Without a minimum score, the server would count the matches of another field than the uncalibrated one shown.
  const minimum = hasOnlyPoorMatches || (hits.length > 0 && !isCalibrated) ? { min_score: -1 } : matchMinimum;
  const response = await fetchHits(state, { k: 1, facets, signal, ...minimum });
  return response.facets ?? [];
}

/**
 * Returns the IDs of the stored images that are positive and negative examples.
 * @param {State} state
 */
function getExamples({ query, feedback }) {
  /** @param {Feedback['direction']} kind */
  const feedbackIds = (kind) => feedback.filter(({ direction }) => direction === kind).map(({ id }) => id);
  const dislikes = feedbackIds('less');
  const likes = [query?.imageId, ...feedbackIds('more')].filter((id) => id && !dislikes.includes(id));
  return { likes, dislikes };
}

/**
 * Whether a state's hits come from the recommendation API. A search sums the embeddings of the liked images. If these
 * images are unrelated, the sum resembles none of them, so recommendations are preferred.
 * @param {State} state
 */
export function usesRecommendations(state) {
  const { query, text, crop, feedback, models } = state;
  const needsSearch = text || query?.file || crop || (models.length > 1 && feedback.length < MAX_TARGETS);
  return !needsSearch && getExamples(state).likes.length > 1;
}

/**
 * @param {State} state
 * @param {AbortSignal} [signal]
 * @returns {Promise<Results>}
 */
async function fetchRecommendations(state, signal) {
  const { collection, filter, models, goodMatchesOnly, hideDuplicates } = state;
  const body = {
    ...getExamples(state),
    k: RECOMMENDATION_COUNT,
    field: models[0],
    collapse_duplicates: hideDuplicates,
    attribute_names: compact([sortAttribute(state)]),
    ...(filter && { filter }),
  };
  const results = await recommend(nonNull(collection), body, signal);

  const matches = results.hits.filter((hit) => isMatch(hit));
  const others = goodMatchesOnly ? [] : results.hits.filter((hit) => !isMatch(hit));
  return { ...results, hits: [...matches, ...others] };
}

/**
 * @param {State} state
 * @param {Partial<Parameters<typeof search>[2]>} overrides
 * @returns {Promise<Results>}
 */
async function fetchHits(state, overrides) {
  const { collection, filter, query, text, feedback, models, goodMatchesOnly, hideDuplicates } = state;
  const sortBy = sortAttribute(state);
  const attributes = text ? await loadAttributes(nonNull(collection)) : [];
  const textAttributes = searchedAttributes(attributes, catalog.info?.text_attributes);
  const targets = [
    query && (await imageTarget(query, state)),
    text && { text },
    ...feedback.map(({ id, direction }) => ({ image_id: id, weight: FEEDBACK_WEIGHTS[direction] })),
  ];
  return search(nonNull(collection), compact(targets), {
    k: HIT_COUNT,
    moments: true,
    models,
    ...(filter && { filter }),
    ...(text && { parse_dates: true, parse_negations: true }),
    ...(textAttributes.length && { text_attributes: textAttributes }),
    ...(sortBy && { attribute_names: sortBy }),
    ...(goodMatchesOnly && { min_relevance: MIN_GOOD_MATCH_RELEVANCE }),
    ...(hideDuplicates && { collapse_duplicates: true }),
    ...overrides,
  });
}
