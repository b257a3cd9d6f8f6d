// Lists the images whose labels may be wrong, and stores the user's decisions.
//
// A decision sets the attribute `<label attribute>_reviewed` to the resulting label. The Python client follows the same
// convention. If the label changes later, the two values differ, and the image needs a review again.
import { ApiError, auth, collectionPath, fetchJson, jsonPost, listImages, quoteAttribute, quoteString } from './api.js';
import { updateCachedAttributes } from './thumbnails.js';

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
    const score = `${this.field.name}.score`;
    while (this.hasMore && index >= this.issues.length) {
      const page = await listImages(this.collection, {
        filter: `${quoteAttribute(score)} > ${MIN_SCORE}`,
        order_by: `-${score}`,
        page_size: PAGE_SIZE,
        page_token: this.pageToken,
      });
      // A filter cannot compare two attributes, so the reviewed images are dropped here.
      this.issues.push(...page.images.flatMap((image) => this.#toIssue(image) ?? []));
      this.pageToken = page.next_page_token;
      this.hasMore = Boolean(this.pageToken);
    }
  }

  /**
   * Stores a decision. Without a decision, restores the attributes from before the review. Fails if another client has
   * changed the label in the meantime.
   * @param {LabelIssue} issue
   * @param {Decision | undefined} decision
   */
  async save(issue, decision) {
    const { labelAttribute, reviewedAttribute } = this;
    const label = resultingLabel(issue, decision);
    const values = { [reviewedAttribute]: decision ? label : issue.attributes[reviewedAttribute] };
    if (decision === 'accept') values[labelAttribute] = label;
    else if (issue.decision === 'accept') values[labelAttribute] = issue.attributes[labelAttribute];

    const set = Object.fromEntries(Object.entries(values).filter(([, value]) => value !== undefined));
    const remove = Object.keys(values).filter((name) => values[name] === undefined);
    // The new label is also allowed, so that the request can be repeated if its response is lost.
    const condition = `${this.#hasLabel(resultingLabel(issue, issue.decision))} or ${this.#hasLabel(label)}`;
    await this.#update({ id: issue.id, set, remove, condition });

    issue.decision = decision;
    updateCachedAttributes(this.collection, [issue.id], set, remove);
  }

  /** Whether the API key lacks write permission. The API does not list a key's roles, so this tries a no-op update. */
  async isReadOnly() {
    const [issue] = this.issues;
    if (!auth.key || !issue) return false;
    const hasLabel = this.#hasLabel(issue.label);
    const update = { id: issue.id, remove: [this.reviewedAttribute], condition: `${hasLabel} and not ${hasLabel}` };
    return await this.#update(update).then(
      () => false,
      ({ status }) => status === 403,
    );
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

  /**
   * Returns a filter for the images with this label.
   * @param {Rest.Value} value
   */
  #hasLabel(value) {
    const label = primaryLabel(value);
    return `${quoteAttribute(this.labelAttribute)} = ${typeof label === 'string' ? quoteString(label, "'") : label}`;
  }

  /** @param {{ id: string, set?: Rest.Attributes, remove: string[], condition: string }} update */
  async #update(update) {
    /** @type {{ results: { error?: Rest.ErrorStatus }[] }} */
    const { results } = await fetchJson(collectionPath(this.collection, '/update'), jsonPost({ updates: [update] }));
    const [{ error }] = results;
    if (error?.reason === 'CONDITION_NOT_MET') {
      throw new ApiError('Someone else has changed this label. Reload the page to see it.', error);
    }
    if (error) throw new ApiError(`The label could not be saved: ${error.message}.`, error);
  }
}
