// The live wall: the subscriptions of a collection, and the pictures that arrive for one of them.
import { at, base64, images, json, params, posted } from './api.js';
import { cutOut } from './crop.js';
import { addressOf } from './route.js';
import { $, el, plural, say, sure, write } from './ui.js';

/** Most pictures on the wall. */
const KEPT = 120;
/** Events are read from the oldest one on. With more pages than these, the wall begins with the next new event. */
const EARLIER_PAGES = 20;
const PAGE_SIZE = 1000;

/** @param {number} ms */
const pause = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });
/** @param {string} collection @param {string} name */
const pathOf = (collection, name, rest = '') => at(collection, `/subscriptions/${encodeURIComponent(name)}${rest}`);
/** @param {Rest.Subscription} subscription */
const about = ({ text, image_id: id }) => (text ? `“${text}”` : `pictures like ${id.split('/').pop() || 'the one it was given'}`);

/** A free name for a subscription to these words, or this file name.
 * @param {string} words @param {Rest.Subscription[]} taken */
function nameFor(words, taken) {
  const stem = words.toLowerCase().normalize('NFD').replace(/\p{M}|\.\w+$/gu, '').match(/[a-z0-9]+/g)?.join('-').slice(-40).replace(/^-/, '') ?? 'watch';
  for (let n = 1; ; n += 1) {
    const name = n > 1 ? `${stem}-${n}` : stem;
    if (!taken.some((one) => one.name === name)) return name;
  }
}

/** The picture of a search, as a subscription takes it.
 * @param {State} state */
async function pictureOf({ query, image, part }) {
  const { like, file } = sure(query);
  if (file) return { picture: await base64(image ? await cutOut(image, part) : file) };
  return { image_id: like, ...(part && { box: { left: part.x, top: part.y, width: part.w, height: part.h } }) };
}

/** @param {string} collection @param {Rest.Event} event @param {string} [small] */
function tile(collection, { image_id: id, score, time }, small) {
  const when = new Date(time);
  const shown = when.toLocaleString('en-GB', { dateStyle: Date.now() - when.getTime() > 432e5 ? 'medium' : undefined, timeStyle: 'medium' });
  const picture = small ? el('img', { alt: '', src: `data:image/jpeg;base64,${small}` }) : el('span', { className: 'nothing' }, 'No picture');
  const link = el('a', { href: addressOf({ collection, query: { like: id }, marks: [], models: [] }) }, picture, el('b', {}, id));
  return el('li', {}, link, el('small', {}, el('time', { dateTime: time }, shown), ` · score ${score.toFixed(2)}`));
}

class EventsView {
  collection = '';
  /** @type {State | undefined} */ search;
  /** @type {Rest.Subscription[]} */ all = [];
  /** @type {Maybe<string>} */ before;
  title = el('h1');
  lead = el('p');
  tabs = el('nav', { 'aria-label': 'Subscriptions' });
  wall = el('ol', { 'aria-label': 'Pictures that have arrived' });
  problem = el('p', { id: 'problem', role: 'alert', hidden: true });
  narrowed = el('small');

  /** @param {HTMLElement} root */
  constructor(root) {
    this.root = root;
    const words = el('input', { id: 'watch', type: 'search', maxLength: 1000, required: true, placeholder: 'Describe what to watch for', 'aria-label': 'Describe what to watch for' });
    /** @param {Event} event */
    const submit = async (event) => {
      event.preventDefault();
      if (await this.#create(words.value, async () => ({ text: words.value.trim() }))) words.value = '';
    };
    this.same = el('button', { id: 'watch-same', className: 'plain', onclick: () => this.#createSame() });
    this.remove = el('button', { id: 'unwatch', className: 'plain', onclick: () => this.#delete() }, 'Stop watching');
    this.words = words;
    root.replaceChildren(
      el('div', { className: 'head' }, el('div', {}, this.title, this.lead), el('form', { onsubmit: submit }, words, el('button', { className: 'main', type: 'submit' }, 'Watch'), this.same, this.narrowed)),
      el('div', { className: 'tabs' }, this.tabs, this.remove), this.problem, this.wall);
  }

  /** Without a `name`, shows the newest subscription. `search`: the state of the page, whose query it offers to watch for.
   * @param {string | undefined} collection @param {string} [name] */
  async show(collection, name, search = this.search) {
    this.reading?.abort();
    this.reading = new AbortController();
    const { signal } = this.reading;
    this.before ??= document.title;
    document.title = 'Watch – Omma';
    if (search !== this.search) this.words.value = sure(search).text;
    Object.assign(this, { collection, search });
    this.wall.replaceChildren();
    this.#tell('');
    try {
      const all = [];
      for (let next = collection && '?'; next;) {
        /** @type {Rest.Subscriptions} */
        const page = await json(at(sure(collection), `/subscriptions${next}`), { signal });
        all.push(...page.subscriptions);
        next = page.next_page_token && `?page_token=${page.next_page_token}`;
      }
      this.all = all;
      this.chosen = this.all.find((one) => one.name === name) ?? this.all.at(-1);
      this.#draw();
      if (name && name !== this.chosen?.name) this.#tell(`There is no subscription ${name} here.`);
      if (this.chosen) await this.#follow(this.chosen, signal);
    } catch (error) {
      if (!signal.aborted) this.#tell(/** @type {Error} */ (error).message);
    }
  }

  leave() {
    this.reading?.abort();
    if (this.before && document.title.startsWith('Watch')) document.title = this.before;
    this.before = null;
  }

  #draw() {
    const { chosen } = this;
    const { query, filter } = sure(this.search);
    this.root.className = chosen ? '' : 'first';
    write(this.title, chosen ? `Watching for ${about(chosen)}` : 'Be told when something arrives');
    write(this.lead, chosen ? '' : 'Each picture that is stored from now on and fits appears here, within a second.');
    Object.assign(this.same, { hidden: !query, textContent: 'Or watch for the picture of your search' });
    write(this.narrowed, filter && `Only where ${filter}, as in your search.`);
    this.tabs.replaceChildren(...this.all.map(({ name }) => el('a', { href: `#/events/${name}`, ariaCurrent: name === chosen?.name ? 'page' : null }, name)));
  }

  /** Reads the events until `signal` ends that.
   * @param {Rest.Subscription} subscription @param {AbortSignal} signal */
  async #follow({ name, filter }, signal) {
    const { collection } = this;
    /** @type {[Params, Rest.Event[], number, number]} */
    let [from, waiting, seen, pages] = [{}, [], 0, 0];
    const count = () => write(this.lead, `${seen ? `${plural(seen, 'picture')} so far` : 'Nothing has arrived yet'}${typeof filter === 'string' ? `, where ${filter}` : ''}.`);
    while (!signal.aborted) {
      try {
        /** @type {Rest.Events} */
        const page = await json(pathOf(collection, name, `/events?${params({ ...from, page_size: PAGE_SIZE })}`), { signal });
        const isBehind = page.events.length === PAGE_SIZE;
        from = { cursor: page.cursor, wait: isBehind ? 0 : 15 };
        waiting = [...waiting, ...page.events].slice(-KEPT);
        seen += page.events.length;
        pages = isBehind ? pages + 1 : 0;
        if (this.isCutOff) this.#tell('');
        if (page.missed) this.#tell('Some pictures were missed: their events are not kept any more.');
        if (pages === EARLIER_PAGES) {
          [from, waiting, seen] = [{ only_new: true }, [], 0];
          this.#tell('Too many pictures have arrived before. The wall shows those from now on.');
        }
        if (!isBehind && waiting.length) await this.#add(waiting, signal);
        if (!isBehind) waiting = [];
        count();
      } catch (thrown) {
        const error = /** @type {Problem} */ (thrown);
        if (!error.passing) throw error;
        this.#tell(`${error.message} Trying again.`, true);
        await pause(2000);
      }
    }
  }

  /** @param {Rest.Event[]} events @param {AbortSignal} signal */
  async #add(events, signal) {
    const { collection } = this;
    const found = await images(collection, [...new Set(events.map(({ image_id: id }) => id))]);
    signal.throwIfAborted();
    const small = new Map(found.map(({ id, thumbnail }) => [id, thumbnail]));
    this.wall.prepend(...events.map((event) => tile(collection, event, small.get(event.image_id))).reverse());
    while (this.wall.children.length > KEPT) this.wall.lastChild?.remove();
    say(`${plural(events.length, 'new picture')}.`);
  }

  /** Subscribes to what `target()` gives, and returns whether that has worked.
   * @param {string} words @param {() => Promise<object>} target */
  async #create(words, target) {
    const { collection } = this;
    const { filter, models } = sure(this.search);
    const name = nameFor(words, this.all);
    try {
      const asked = await target();
      await json(pathOf(collection, name), { ...posted({ ...asked, field: models[0], ...(filter && { filter }) }), method: 'PUT' });
      location.hash = `#/events/${name}`;
      return true;
    } catch (error) {
      this.#tell(/** @type {Error} */ (error).message);
      return false;
    }
  }

  #createSame() {
    const search = sure(this.search);
    const query = sure(search.query);
    this.#create(sure((query.like ?? query.name).split('/').pop()), () => pictureOf(search));
  }

  async #delete() {
    const { collection } = this;
    const { name } = sure(this.chosen);
    if (!confirm(`Delete the subscription ${name} and its events? Programs that follow it get an error.`)) return;
    await json(pathOf(collection, name), { method: 'DELETE' }).then(() => {
      history.replaceState(history.state, '', '#/events');
      this.show(collection);
      $('#watch').focus();
    }, (error) => this.#tell(error.message));
  }

  /** `isCutOff`: the message goes once the server answers again.
   * @param {string} message */
  #tell(message, isCutOff = false) {
    this.isCutOff = isCutOff;
    Object.assign(this.problem, { textContent: message, hidden: !message });
  }
}

/** @param {HTMLElement} root */
export const open = (root) => new EventsView(root);
