// The offer to make a map, and the progress of the job that places the pictures.
import { at, collection as loadCollection, jobs, json, posted } from './api.js';
import { fill, hasEnded, phrases } from './jobs.js';
import { copy, el, sure, write } from './ui.js';

const EVERY = 1500;
const SELDOM = 15000;
/** Adding the field lays out a sample, which may take a minute. */
const PATIENCE = '300S';

export class Making {
  /** @type {Maybe<string>} */ collection = null;
  words = el('span');
  bar = el('progress');
  progress = el('p', { id: 'map-job', hidden: true }, this.words, this.bar);
  command = el('code');
  status = el('p', { role: 'status' });
  button = el('button', { className: 'main', id: 'map-make', onclick: () => this.#make() }, 'Make the map');
  offer = el('section', { id: 'map-offer', hidden: true },
    el('h1', {}, 'See all pictures at once'),
    el('p', { className: 'lead' }, 'On a map, alike pictures lie together, and their clusters have names. This collection has none yet. Once it is made, new pictures find their places by themselves.'),
    el('div', { className: 'acts' }, this.button, this.status),
    el('p', {}, 'Or in a terminal:'),
    el('p', { className: 'command' }, this.command, el('button', { className: 'plain', onclick: () => copy(this.command.textContent) }, 'Copy')));
  turn = 0;

  /** `found(field, placed)` is called from time to time, with the map's field if there is one, and the count of its job.
   * @param {{ found(field: Rest.Field | undefined, placed: number, isRunning: boolean): void, failed(error: Problem): void }} listener */
  constructor(listener) {
    this.listener = listener;
  }

  /** @param {Maybe<string>} collection null for none */
  follow(collection) {
    this.collection = collection;
    this.offer.hidden = true;
    write(this.command, `omma collection add-field ${collection} map`);
    write(this.status, '');
    this.#ask();
  }

  async #ask() {
    const [turn, { collection }] = [++this.turn, this];
    clearTimeout(this.timer);
    if (!collection) return;
    try {
      const [{ fields }, all] = await Promise.all([loadCollection(collection, {}), jobs(collection, { quiet: true }).catch(() => [])]);
      if (turn !== this.turn) return;
      const field = fields.find(({ source }) => source === 'map');
      const job = all.find((one) => field && one.field === field.name);
      const isUnderway = Boolean(job && !hasEnded(job) && job.state !== 'waiting');
      this.offer.hidden = Boolean(field);
      this.progress.hidden = !isUnderway;
      if (job) {
        write(this.words, `Placing: ${[...phrases(job), job.last_error].filter(Boolean).join(', ')}`);
        fill(this.bar, job);
      }
      this.timer = setTimeout(() => this.#ask(), isUnderway ? EVERY : SELDOM);
      this.listener.found(field, job?.done_count ?? 0, isUnderway);
    } catch (error) {
      if (turn !== this.turn) return;
      this.timer = setTimeout(() => this.#ask(), SELDOM);
      this.listener.failed(/** @type {Problem} */ (error));
    }
  }

  async #make() {
    const { collection, button } = this;
    if (button.ariaDisabled) return;
    // A disabled button would lose the focus.
    button.ariaDisabled = 'true';
    write(this.status, 'Laying out the map. This may take a minute.');
    const sending = posted({ field: { source: 'map' } });
    const rejection = await json(at(sure(collection), '/fields'), { ...sending, headers: { ...sending.headers, 'grpc-timeout': PATIENCE } })
      .then(() => '', ({ status, message }) => (status === 403 ? 'Your key may not make a map. That takes an admin’s key.' : message));
    button.ariaDisabled = null;
    if (collection !== this.collection) return;
    write(this.status, rejection);
    this.#ask();
  }
}
