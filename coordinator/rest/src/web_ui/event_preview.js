// Shows which of the stored images an alert would have matched, with a slider for its threshold.
import { ApiError, collectionPath, fetchJson, getImages, jsonPost, listImagesWithPost } from './api.js';
import { EventTiles } from './event_tiles.js';
import { FIRST_OF_FILE, fileOf, HIDDEN_ATTRIBUTE } from './file_tiles.js';
import { LiveQuery } from './live.js';
import { partTitle } from './moments.js';
import { MIN_GOOD_MATCH_RELEVANCE, MIN_POSSIBLE_MATCH_RELEVANCE, underratesText } from './query.js';
import { compact, el, formatList, formatNumber, nonNull, setText, sleep } from './ui.js';

const HIT_COUNT = 1000;
/** Of many matches, the best and the weakest are shown. The weakest tell whether the threshold is right. */
const MAX_MATCHES = 24;
const MAX_OTHERS = 8;
const TYPING_DELAY_MS = 250;
/** Without a relevance, the threshold starts at this fraction of the best score. */
const BEST_SCORE_FRACTION = 0.8;

/**
 * @typedef {object} Alert
 * @property {string} collection
 * @property {Rest.SubscriptionQuery} query
 * @property {Rest.Subscription} [saved] Unset while the alert is not created yet.
 */

/** @type {(collection: string, subscription: Rest.Subscription) => string} */
const digestKey = (collection, { name, create_time: time }) => `omma-alert ${collection}/${name} ${time}`;

/**
 * Remembers the digest of an alert's query image in this browser, or forgets it. A subscription keeps the embedding of
 * that content, but tells only the ID, under which other content may be stored later.
 * @param {string} collection
 * @param {Rest.Subscription} subscription
 * @param {string} [digest]
 */
export function rememberDigest(collection, subscription, digest) {
  try {
    if (digest) localStorage.setItem(digestKey(collection, subscription), digest);
    else localStorage.removeItem(digestKey(collection, subscription));
  } catch {
    // Storage is blocked or full. The alert is then treated like one that was created elsewhere.
  }
}

/** @param {Alert} alert */
function recallDigest({ collection, saved }) {
  try {
    return saved && localStorage.getItem(digestKey(collection, saved));
  } catch {
    return null;
  }
}

/**
 * Resolves to the digest of an alert's query image, if that is a stored file. Throws if the alert was created from
 * content that is known to be gone.
 * @param {Alert} alert
 * @param {AbortSignal} [signal]
 */
export async function checkQueryImage(alert, signal) {
  const id = alert.query.image_id;
  if (!id) return undefined;
  const [image] = await getImages(alert.collection, [id], { includesThumbnails: false, signal });
  const original = recallDigest(alert);
  if (alert.saved && (!image || (original && original !== image.content_digest))) {
    const change = `${partTitle(id)} has ${image ? 'changed' : 'been deleted'}`;
    const effect = 'This alert still looks for the earlier image, but has no preview, and keeps its threshold.';
    throw new ApiError(`${change}. ${effect}`, { status: 400 });
  }
  return image?.content_digest;
}

/**
 * Returns a sentence if this browser cannot tell whether the query image of a saved alert has changed.
 * @param {Alert} alert
 */
export const describeUncertainImage = (alert) =>
  alert.saved?.image_id && !recallDigest(alert)
    ? `This uses ${partTitle(alert.saved.image_id)} as it is now, which may have changed since the alert was created.`
    : '';

/**
 * Returns the stored images in the order in which a subscription would score them, without hidden copies.
 * @param {Alert} alert
 * @param {AbortSignal} [signal]
 * @returns {Promise<Results>}
 */
async function fetchCandidates({ collection, query: { field, ...query } }, signal) {
  if (!(query.text || query.image || query.image_id)) {
    const filter = { all_of: compact([`${FIRST_OF_FILE} = true`, `not ${HIDDEN_ATTRIBUTE} = true`, query.filter]) };
    const page = await listImagesWithPost(collection, { filter, page_size: HIT_COUNT }, { signal });
    return { hits: page.images, next_page_token: page.next_page_token };
  }
  const body = { ...query, fields: field ? [{ name: field }] : [], k: HIT_COUNT, as_subscription: true };
  /** @type {Results} */
  const results = await fetchJson(collectionPath(collection, '/search'), jsonPost(body, { signal }));
  if (!results.hits.length) return results;

  // The filter of a subscription cannot exclude hidden copies. This one excludes those whose kept copy is a hit too.
  const filter = { all_of: [{ ids: results.hits.map(({ id }) => id) }, `not ${HIDDEN_ATTRIBUTE} = true`] };
  const { images } = await listImagesWithPost(collection, { filter, page_size: HIT_COUNT }, { signal });
  const visibleIds = new Set(images.map(({ id }) => id));
  return { ...results, hits: results.hits.filter(({ id }) => visibleIds.has(id)) };
}

/** @param {Results} results */
const hasOnlyScores = ({ hits }) => hits.length > 0 && hits[0].relevance === undefined;

/**
 * Returns the threshold to start with.
 * @param {Alert} alert
 * @param {Results} results
 */
function suggestThreshold({ query, saved }, results) {
  if (saved) return saved.min_relevance ?? saved.min_score;
  const { score = 0, relevance = 0 } = results.hits[0] ?? {};
  if (hasOnlyScores(results)) return BEST_SCORE_FRACTION * score;
  if (!query.text || !underratesText(results)) return MIN_GOOD_MATCH_RELEVANCE;
  // The usual threshold applies to a word whose best hit is beyond doubt, and falls with the relevance of that hit.
  return Math.max(MIN_POSSIBLE_MATCH_RELEVANCE, MIN_GOOD_MATCH_RELEVANCE - (1 - relevance));
}

/**
 * Says how the server has understood the text of an alert.
 * @param {Results} results
 */
function describeText({ parsed_query: parsed, unknown_words: unknownWords = [] }) {
  const words = formatList(unknownWords.map((word) => `“${word}”`));
  return compact([
    parsed?.date && `Only images taken ${parsed.date.replace(/^\d/, 'in $&')} match.`,
    parsed?.negation && `Showing or mentioning “${parsed.negated}” counts against an image.`,
    parsed?.negated && !parsed.negation && `This alert ignores the negation, and looks for “${parsed.negated}” too.`,
    words && `The model does not know ${words}, which only the names and texts of images can tell.`,
  ]).join(' ');
}

/**
 * Rewrites the server's reason for rejecting the text of an alert.
 * @param {Error} error
 */
export function describeRejection({ message }) {
  const [, word] = /the model does not know: "(.*)"/.exec(message) ?? [];
  if (word) return `The model does not know “${word}”. To match a name or a tag, set a filter under Images.`;
  return message.replace(/^Text /, 'The description ').replace('a subscription', 'an alert');
}

export class AlertPreview {
  /** @type {Alert | undefined} */
  #alert;
  /** @type {Results | undefined} */
  #results;
  /**
   * The threshold that the user has set.
   * @type {number | undefined}
   */
  #chosen;
  #isRunning = false;

  #query = new LiveQuery({
    load: async (signal) => {
      await sleep(TYPING_DELAY_MS, signal);
      const alert = nonNull(this.#alert);
      if (alert.saved) await checkQueryImage(alert, signal);
      return fetchCandidates(alert, signal);
    },
    onData: (results) => {
      this.#results = results;
      this.#render();
    },
    onError: (error) => {
      if (error) this.#showOnly(describeRejection(error));
    },
  });

  /** @param {{ open(id: string): void, save(): void }} actions */
  constructor({ open, save }) {
    this.summary = el('p', { id: 'preview-summary', role: 'status' });
    this.note = el('small', { id: 'preview-note' });
    this.slider = el('input', { id: 'threshold', type: 'range', min: '0.01', max: '0.99', step: '0.01' });
    this.slider.oninput = () => {
      this.#chosen = this.slider.valueAsNumber;
      this.#render();
    };
    this.sliderValue = el('b', { 'aria-hidden': 'true' });
    this.saveButton = el('button', { id: 'save-threshold', className: 'plain', onclick: save }, 'Save threshold');
    this.controls = el(
      'div',
      { className: 'threshold' },
      el('label', { htmlFor: 'threshold' }, 'Threshold'),
      el('small', {}, 'More'),
      this.slider,
      el('small', {}, 'Fewer'),
      this.sliderValue,
      this.saveButton,
    );

    this.matches = new EventTiles(el('ul', { id: 'preview-matches', 'aria-label': 'Would match' }), open);
    this.others = new EventTiles(el('ul', { id: 'preview-others', 'aria-label': 'Would not match' }), open);
    this.strips = el(
      'div',
      { className: 'strips' },
      el('div', {}, el('h2', {}, 'Would match'), this.matches.root),
      el('div', {}, el('h2', {}, 'Would not match'), this.others.root),
    );
    const parts = [el('div', {}, this.summary, this.note), this.controls, this.strips];
    this.root = el('section', { id: 'alert-preview', 'aria-label': 'Preview', hidden: true }, ...parts);
  }

  /**
   * Previews an alert, or nothing. A call with an equal alert keeps the user's threshold.
   * @param {Alert | undefined} alert
   */
  show(alert) {
    const isSame = JSON.stringify(alert) === JSON.stringify(this.#alert);
    this.#alert = alert;
    this.root.hidden = !alert;
    if (!isSame) {
      this.#results = undefined;
      this.#chosen = undefined;
      this.#showOnly('Looking at the stored images…');
    }

    const { saved } = alert ?? {};
    const hasLostQuery = saved?.field && !saved.text && !saved.image_id;
    if (hasLostQuery) this.#showOnly('Omma does not keep the image of this alert. For a preview, create it again.');
    if (!alert || hasLostQuery) this.stop();
    else if (!isSame || !this.#isRunning) this.#query.start();
    this.#isRunning = Boolean(alert && !hasLostQuery);
  }

  stop() {
    this.#isRunning = false;
    this.#query.stop();
  }

  /** Resolves to the threshold, as a field of the request that creates a subscription. */
  async getThreshold() {
    const alert = nonNull(this.#alert);
    const chosen = this.#chosen;
    const results = this.#results ?? (await fetchCandidates(alert));
    const threshold = chosen ?? Number(suggestThreshold(alert, results).toFixed(2));
    const usesScores = alert.saved ? alert.saved.min_relevance === undefined : hasOnlyScores(results);
    return usesScores ? { min_score: threshold } : { min_relevance: threshold };
  }

  /** @param {string} message */
  #showOnly(message) {
    setText(this.summary, message);
    for (const part of [this.note, this.controls, this.strips]) part.hidden = true;
  }

  #render() {
    const alert = nonNull(this.#alert);
    const results = nonNull(this.#results);
    const { saved, collection } = alert;
    const initial = Number(suggestThreshold(alert, results).toFixed(2));
    const threshold = this.#chosen ?? initial;

    /** @param {Hit} hit */
    const isMatch = ({ score, relevance }) => {
      if (score === undefined) return true;
      // A saved alert compares scores. Their relevance may have shifted with the collection.
      return saved && threshold === initial ? score >= saved.min_score : (relevance ?? score) >= threshold;
    };
    const bestOfFiles = [...Map.groupBy(results.hits, ({ id }) => fileOf(id)).values()].map(([best]) => best);
    const matches = bestOfFiles.filter(isMatch);
    const others = bestOfFiles.filter((hit) => !isMatch(hit));

    const mayHaveMore = results.next_page_token && results.hits.every(isMatch);
    const count = matches.length ? `${formatNumber(matches.length)}${mayHaveMore ? ' or more' : ''}` : 'none';
    setText(this.summary, `${saved ? 'This' : 'The new'} alert would have matched ${count} of the stored images.`);
    setText(this.note, describeUncertainImage(alert) || describeText(results));
    this.slider.value = `${threshold}`;
    setText(this.sliderValue, threshold.toFixed(2));
    // If the button appeared during a drag, it would move the slider.
    this.saveButton.hidden = !saved;
    this.saveButton.disabled = threshold === initial;
    this.controls.hidden = Boolean(saved && (!saved.field || saved.report_removals));
    this.note.hidden = false;
    this.strips.hidden = false;

    matches.splice(MAX_MATCHES / 2, Math.max(0, matches.length - MAX_MATCHES));
    this.matches.show(collection, matches);
    this.others.show(collection, others.slice(0, MAX_OTHERS));
  }
}
