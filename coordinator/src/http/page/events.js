// The live wall: the subscriptions of a collection, and the pictures that arrive for one of them.
import { at, base64, images, json, posted } from './api.js';
import { cutOut } from './crop.js';
import { addressOf } from './route.js';
import { $, el, plural, say, write } from './ui.js';

/** Most pictures on the wall. */
const KEPT = 120;
/** Events are read from the oldest one on. With more pages than these, the wall begins with the next new event. */
const EARLIER_PAGES = 20;
const PAGE_SIZE = 1000;

const pause = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });
const pathOf = (collection, name, rest = '') => at(collection, `/subscriptions/${encodeURIComponent(name)}${rest}`);
const about = ({ text, image_id: id }) => (text ? `“${text}”` : `pictures like ${id.split('/').pop() || 'the one it was given'}`);

/** A free name for a subscription to these words, or this file name. */
function nameFor(words, taken) {
  const stem = words.toLowerCase().normalize('NFD').replace(/\p{M}|\.\w+$/gu, '').match(/[a-z0-9]+/g)?.join('-').slice(-40).replace(/^-/, '') ?? 'watch';
  for (let n = 1; ; n += 1) {
    const name = n > 1 ? `${stem}-${n}` : stem;
    if (!taken.some((one) => one.name === name)) return name;
  }
}

/** The picture of a search, as a subscription takes it. */
async function pictureOf({ query: { like, file }, image, part }) {
  if (file) return { picture: await base64(image ? await cutOut(image, part) : file) };
  return { image_id: like, ...(part && { box: { left: part.x, top: part.y, width: part.w, height: part.h } }) };
}

function tile(collection, { id, score, time }, small) {
  const when = new Date(time);
  const shown = when.toLocaleString('en-GB', { dateStyle: Date.now() - when > 432e5 ? 'medium' : undefined, timeStyle: 'medium' });
  const picture = small ? el('img', { alt: '', src: `data:image/jpeg;base64,${small}` }) : el('span', { className: 'nothing' }, 'No picture');
  const link = el('a', { href: addressOf({ collection, query: { like: id }, marks: [], models: [] }) }, picture, el('b', {}, id));
  return el('li', {}, link, el('small', {}, el('time', { dateTime: time }, shown), ` · score ${score.toFixed(2)}`));
}

class EventsView {
  constructor(root) {
    Object.assign(this, { root, all: [], title: el('h1'), lead: el('p'), tabs: el('nav', { 'aria-label': 'Subscriptions' }) });
    Object.assign(this, { wall: el('ol', { 'aria-label': 'Pictures that have arrived' }), problem: el('p', { id: 'problem', role: 'alert', hidden: true }) });
    const words = el('input', { id: 'watch', type: 'search', maxLength: 1000, required: true, placeholder: 'Describe what to watch for', 'aria-label': 'Describe what to watch for' });
    const submit = async (event) => {
      event.preventDefault();
      if (await this.#create(words.value, async () => ({ text: words.value.trim() }))) words.value = '';
    };
    this.same = el('button', { id: 'watch-same', className: 'plain', onclick: () => this.#create((this.search.query.like ?? this.search.query.name).split('/').pop(), () => pictureOf(this.search)) });
    this.remove = el('button', { id: 'unwatch', className: 'plain', onclick: () => this.#delete() }, 'Stop watching');
    Object.assign(this, { words, narrowed: el('small') });
    root.replaceChildren(
      el('div', { className: 'head' }, el('div', {}, this.title, this.lead), el('form', { onsubmit: submit }, words, el('button', { className: 'main', type: 'submit' }, 'Watch'), this.same, this.narrowed)),
      el('div', { className: 'tabs' }, this.tabs, this.remove), this.problem, this.wall);
  }

  /** Without a `name`, shows the newest subscription. `search`: the state of the page, whose query it offers to watch for. */
  async show(collection, name, search = this.search) {
    this.reading?.abort();
    const { signal } = (this.reading = new AbortController());
    this.before ??= document.title;
    document.title = 'Live – Omma';
    if (search !== this.search) this.words.value = search.text;
    Object.assign(this, { collection, search });
    this.wall.replaceChildren();
    this.#tell('');
    try {
      this.all = collection ? (await json(at(collection, '/subscriptions'), { signal })).subscriptions : [];
      this.chosen = this.all.find((one) => one.name === name) ?? this.all.at(-1);
      this.#draw();
      if (name && name !== this.chosen?.name) this.#tell(`There is no subscription ${name} here.`);
      if (this.chosen) await this.#follow(this.chosen, signal);
    } catch (error) {
      if (!signal.aborted) this.#tell(error.message);
    }
  }

  leave() {
    this.reading?.abort();
    if (this.before && document.title.startsWith('Live')) document.title = this.before;
    this.before = null;
  }

  #draw() {
    const { chosen, search: { query, filter } } = this;
    this.root.className = chosen ? '' : 'first';
    write(this.title, chosen ? `Watching for ${about(chosen)}` : 'Be told when something arrives');
    write(this.lead, chosen ? '' : 'Each picture that is stored from now on and fits appears here, within a second.');
    Object.assign(this.same, { hidden: !query, textContent: 'Or watch for the picture of your search' });
    write(this.narrowed, filter && `Only where ${filter}, as in your search.`);
    this.tabs.replaceChildren(...this.all.map(({ name }) => el('a', { href: `#/events/${name}`, ariaCurrent: name === chosen.name ? 'page' : null }, name)));
  }

  /** Reads the events until `signal` ends that. */
  async #follow({ name, filter }, signal) {
    const { collection } = this;
    let [from, waiting, seen, pages] = [{}, [], 0, 0];
    const count = () => write(this.lead, `${seen ? `${plural(seen, 'picture')} so far` : 'Nothing has arrived yet'}${typeof filter === 'string' ? `, where ${filter}` : ''}.`);
    while (!signal.aborted) {
      try {
        const page = await json(pathOf(collection, name, `/events?${new URLSearchParams({ ...from, page_size: PAGE_SIZE })}`), { signal });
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
      } catch (error) {
        if (!error.passing) throw error;
        this.#tell(`${error.message} Trying again.`, true);
        await pause(2000);
      }
    }
  }

  async #add(events, signal) {
    const { collection } = this;
    const found = await images(collection, [...new Set(events.map(({ id }) => id))]);
    signal.throwIfAborted();
    const small = new Map(found.map(({ id, thumbnail }) => [id, thumbnail]));
    this.wall.prepend(...events.map((event) => tile(collection, event, small.get(event.id))).reverse());
    while (this.wall.children.length > KEPT) this.wall.lastChild.remove();
    say(`${plural(events.length, 'new picture')}.`);
  }

  /** Subscribes to what `target()` gives, and returns whether that has worked. */
  async #create(words, target) {
    const { collection, search: { filter, models } } = this;
    const name = nameFor(words, this.all);
    try {
      const asked = await target();
      await json(pathOf(collection, name), { ...posted({ ...asked, vector: models[0], ...(filter && { filter }) }), method: 'PUT' });
      location.hash = `#/events/${name}`;
      return true;
    } catch (error) {
      this.#tell(error.message);
      return false;
    }
  }

  async #delete() {
    const { collection, chosen: { name } } = this;
    if (!confirm(`Delete the subscription ${name} and its events? Programs that follow it get an error.`)) return;
    await json(pathOf(collection, name), { method: 'DELETE' }).then(() => {
      history.replaceState(history.state, '', '#/events');
      this.show(collection);
      $('#watch').focus();
    }, (error) => this.#tell(error.message));
  }

  /** `isCutOff`: the message goes once the server answers again. */
  #tell(message, isCutOff = false) {
    this.isCutOff = isCutOff;
    Object.assign(this.problem, { textContent: message, hidden: !message });
  }
}

export const open = (root) => new EventsView(root);
