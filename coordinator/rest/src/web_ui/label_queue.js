// Lists the images whose labels may be wrong, and turns the user's decisions into edits.
//
// A decision sets the attribute `<label attribute>_reviewed` to the resulting label. The Python client follows the same
// convention. If the label changes later, the two values differ, and the image needs a review again.
import { auth, collectionPath, fetchJson, jsonPost, listImages, quoteAttribute } from './api.js';
import { pickValues } from './attribute_edits.js';
import { dataVersion } from './live.js';

/** @typedef {'accept' | 'keep'} Decision */
/**
 * An image to review. `label` and `attributes` are the values from before the review.
 * @typedef {{
 *   id: string,
 *   attributes: Rest.Attributes,
 *   label: Rest.Value,
 *   suggestion: Rest.Value,
 *   score: number,
 *   decision?: Decision,
 * }} LabelIssue
 */

/**
 * Above this score, the image's neighbors outvote its label by more than two to one. Closer votes mostly come from
 * classes that the model confuses. The Python client uses the same threshold.
 */
const MIN_SCORE = 2 / 3;
const PAGE_SIZE = 1000;

/**
 * Returns the part of an attribute value that the server treats as the label: for a list, its first element.
 * @param {Rest.Value} value
 */
export const primaryLabel = (value) => (Array.isArray(value) ? value[0] : value);

/**
 * Returns the value of the label attribute after a decision. A list keeps its other elements.
 * @param {LabelIssue} issue
 * @param {Decision | undefined} decision
 */
function resultingLabel({ label, suggestion }, decision) {
  if (decision !== 'accept') return label;
  if (!Array.isArray(label)) return suggestion;
  const labels = [suggestion, ...label.slice(1)];
  return labels.every((item) => typeof item === 'number') ? [...new Set(labels)] : [...new Set(labels.map(String))];
}

export class LabelQueue {
  /**
   * The issues loaded so far, most likely mistake first.
   * @type {LabelIssue[]}
   */
  issues = [];
  hasMore = true;
  pageToken = '';
  pageCount = 0;
  /** The data version from before the first page was requested. */
  version = dataVersion();

  /**
   * @param {string} collection
   * @param {Rest.Field} field A field with the source `mislabeled`.
   */
  constructor(collection, field) {
    this.collection = collection;
    this.field = field;
    this.labelAttribute = field.mislabeled?.label_attribute ?? '';
    this.reviewedAttribute = `${this.labelAttribute}_reviewed`;
  }

  /** The number of loaded issues that have no decision yet. */
  get openCount() {
    return this.issues.filter(({ decision }) => !decision).length;
  }

  /**
   * Loads pages until the issue at `index` is available, or the list ends.
   * @param {number} index
   */
  async loadThrough(index) {
    while (this.hasMore && index >= this.issues.length) await this.#loadPage();
  }

  /**
   * Loads the list again. The issues that remain keep their order, as do those that the user has decided.
   * @param {AbortSignal} signal
   */
  async reload(signal) {
    const next = new LabelQueue(this.collection, this.field);
    while (next.hasMore && (next.pageCount < this.pageCount || !next.openCount)) await next.#loadPage(signal);

    const current = new Map(next.issues.map((issue) => [issue.id, issue]));
    const remaining = this.issues.flatMap((issue) => current.get(issue.id) ?? (issue.decision ? issue : []));
    next.issues = [...new Set([...remaining, ...next.issues])];
    return next;
  }

  /**
   * Returns the edit that stores a decision.
   * @param {LabelIssue} issue
   * @param {Decision} decision
   * @returns {import('./attribute_edits.js').Edit}
   */
  toEdit(issue, decision) {
    const { labelAttribute, reviewedAttribute } = this;
    /** @param {Decision | undefined} decision */
    const valuesAfter = (decision) => ({
      ...pickValues(issue.attributes, [labelAttribute, reviewedAttribute]),
      ...(decision && { [reviewedAttribute]: resultingLabel(issue, decision) }),
      ...(decision === 'accept' && { [labelAttribute]: resultingLabel(issue, decision) }),
    });
    return { id: issue.id, from: valuesAfter(issue.decision), to: valuesAfter(decision) };
  }

  /**
   * Whether the API key lacks write permission. The API does not list a key's roles, so this tries an update whose
   * precondition never holds.
   * @param {AbortSignal} signal
   */
  async isReadOnly(signal) {
    const [issue] = this.issues;
    if (!auth.key || !issue) return false;
    const update = { id: issue.id, remove: [this.reviewedAttribute], condition: 'exists(x) and not exists(x)' };
    return await fetchJson(
      collectionPath(this.collection, '/update'),
      jsonPost({ updates: [update] }, { signal }),
    ).then(
      () => false,
      (error) => (error.isRetryable ? Promise.reject(error) : error.status === 403),
    );
  }

  /** @param {AbortSignal} [signal] */
  async #loadPage(signal) {
    const score = `${this.field.name}.score`;
    const filter = `${quoteAttribute(score)} > ${MIN_SCORE}`;
    const options = { filter, order_by: `-${score}`, page_size: PAGE_SIZE, page_token: this.pageToken };
    const page = await listImages(this.collection, options, signal);
    const listedIds = new Set(this.issues.map(({ id }) => id));
    // A filter cannot compare two attributes, so the reviewed images are dropped here.
    this.issues.push(...page.images.flatMap((image) => (listedIds.has(image.id) ? [] : (this.#toIssue(image) ?? []))));
    this.pageCount += 1;
    this.pageToken = page.next_page_token;
    this.hasMore = Boolean(this.pageToken);
  }

  /**
   * Returns null if the image needs no review.
   * @param {Rest.Image} image
   * @returns {LabelIssue | null}
   */
  #toIssue({ id, attributes, file_attributes: fileAttributes, fields }) {
    const values = { ...fileAttributes, ...fields, ...attributes };
    const label = values[this.labelAttribute];
    const suggestion = values[`${this.field.name}.label`];
    const reviewedLabel = primaryLabel(values[this.reviewedAttribute]);
    if (label === undefined || [suggestion, reviewedLabel].includes(primaryLabel(label))) return null;
    return { id, attributes, label, suggestion, score: Number(values[`${this.field.name}.score`]) };
  }
}
