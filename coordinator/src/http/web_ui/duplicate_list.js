// The groups of one class, loaded page by page, and the decisions about them.
import { at, json, params, posted } from './api.js';
import { isHidden, isOpen, isProposed, ofKind } from './duplicate_group.js';

const PAGE = 50;
/** Most images of one decision. */
const MOST = 1000;

/** @param {string} collection @param {Params} options @returns {Promise<Rest.Duplicates>} */
export const pageOf = (collection, options) => json(at(collection, `/duplicates?${params(options)}`), { cache: 'no-store' });

/** The message of an error. `what` the user wanted to do, such as "hide pictures".
 * @param {Problem} problem @param {string} what */
export const rejection = ({ status, message }, what) => (status === 403 ? `Your key may not ${what} here. That takes a key that may write. Nothing has changed.` : message);

export class GroupList {
  /** @type {Group[]} */ groups = [];
  /** @type {Rest.KindCount[]} */ counts = [];
  /** @type {Maybe<Promise<void>>} */ loading;
  token = '';
  more = true;
  dropped = false;

  /** With `onlyOpen`, groups that were decided before are left out.
   * @param {string} collection @param {Rest.DuplicateKind} kind @param {boolean} onlyOpen */
  constructor(collection, kind, onlyOpen) {
    this.collection = collection;
    this.kind = kind;
    this.onlyOpen = onlyOpen;
  }

  /** The group at a place; undefined after the last.
   * @param {number} place @returns {Promise<Group | undefined>} */
  async get(place) {
    while (place >= this.groups.length && this.more && !this.dropped) {
      this.loading ??= this.#load().finally(() => { this.loading = null; });
      await this.loading;
    }
    return this.groups[place];
  }

  async #load() {
    const page = await pageOf(this.collection, { kind: this.kind, page_size: PAGE, page_token: this.token });
    if (!this.token) this.counts = page.counts;
    this.groups.push(...page.groups.filter((group) => !this.onlyOpen || isOpen(group, this.kind)));
    this.token = page.next_page_token;
    this.more = Boolean(this.token);
  }

  /** @param {Decision} decision */
  decide(decision) {
    return json(at(this.collection, '/duplicates/decisions'), posted(decision));
  }

  /** Gives a group other images, and corrects the counts.
   * @param {Group} group @param {Rest.Duplicate[]} images */
  change(group, images) {
    for (const [some, sign] of /** @type {const} */ ([[group.images, -1], [images, 1]])) {
      for (const image of some) {
        const counted = this.counts.find(({ kind }) => kind === image.relation?.kind);
        if (!counted) continue;
        counted.image_count += sign;
        counted.hidden_count += isHidden(image) ? sign : 0;
      }
    }
    group.images = images;
  }

  /** `how`: hide or unhide. Calls `tell(ids)` for those that are done.
   * @param {'hide' | 'unhide'} how @param {string[]} ids @param {(ids: string[]) => void} tell @returns {Promise<undefined>} */
  async decideMany(how, ids, tell = () => {}) {
    for (let i = 0; i < ids.length; i += MOST) {
      const some = ids.slice(i, i + MOST);
      await this.decide({ [how]: some });
      tell(some);
    }
  }

  /** Hides all proposed images of the class, or shows all hidden ones, until `isStopped()`.
   * @param {'hide' | 'unhide'} how @param {(ids: string[]) => void} tell @param {() => boolean} isStopped */
  async decideAll(how, tell, isStopped) {
    let token = '';
    do {
      const page = await pageOf(this.collection, { kind: this.kind, page_size: 200, page_token: token });
      const images = page.groups.flatMap((group) => ofKind(group, this.kind)).filter(how === 'hide' ? isProposed : isHidden);
      await this.decideMany(how, images.map(({ id }) => id), tell);
      token = page.next_page_token;
    } while (token && !isStopped());
  }
}
