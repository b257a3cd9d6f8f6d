// A random walk through the web UI, while another client changes the collections. After each step, the screen must come
// to show what the API returns for the URL. OMMA_TEST_SEED and OMMA_WALK_STEPS choose another walk.
import assert from 'node:assert/strict';
import { Api, browserTests, eventually, png, seededRandom } from './harness/index.js';
import { COLORS, returnToWindow, shownImages } from './harness/screen.js';

/** @typedef {import('./harness/ui.js').Ui} Ui */
/** @typedef {<T>(items: T[]) => T} Pick */

const SEED = Number(process.env.OMMA_TEST_SEED ?? 1);
const STEP_COUNT = Number(process.env.OMMA_WALK_STEPS ?? 25);
/** Few enough that every tile is rendered. */
const MAX_IMAGES = 12;
const MIN_IMAGES = 4;
const MONTHS = ['2021-03', '2022-07', '2022-08', ''];
const TAGS = ['home', 'trip'];
const FILTERS = ['', "tag = 'home'", "tag = 'trip'", 'taken >= 2022-01-01'];
const HIDDEN = 'omma.duplicates.hidden = true';
const VISIBLE = `not ${HIDDEN}`;

/** A collection, with the color that each of its images must be shown in. */
class Album {
  /** @type {Map<string, string>} */
  colors = new Map();
  #nextId = 0;

  /**
   * @param {Api} api
   * @param {Pick} pick
   */
  constructor(api, pick) {
    this.api = api;
    this.pick = pick;
  }

  #pickId() {
    return this.pick([...this.colors.keys()]);
  }

  /** Returns a time that no other image has, so that the order by date is unambiguous. */
  #pickDate() {
    const month = this.pick(MONTHS);
    return month ? { taken: { time: new Date(Date.parse(month) + 1000 * this.#nextId++).toISOString() } } : {};
  }

  /** @param {string} id */
  async #store(id) {
    const [name, color] = this.pick(Object.entries(COLORS).filter(([name]) => name !== this.colors.get(id)));
    const content = png(0, { color, width: this.pick([64, 128]) });
    await this.api.upsert([{ id, content, attributes: { tag: this.pick(TAGS), ...this.#pickDate() } }]);
    this.colors.set(id, name);
  }

  async add() {
    if (this.colors.size < MAX_IMAGES) await this.#store(`image-${this.#nextId++}`);
  }

  async remove() {
    if (this.colors.size <= MIN_IMAGES) return;
    const id = this.#pickId();
    await this.api.delete([id]);
    this.colors.delete(id);
  }

  /** Scans for duplicates, and hides all copies but one of some group. */
  async #hideCopies() {
    await this.api.request('POST', '/duplicates', {});
    await this.api.waitForJobs();
    /** @type {{ groups: { images: { id: string }[] }[] }} */
    const { groups } = await this.api.request('GET', '/duplicates');
    if (!groups.length) return;
    const [kept, ...others] = this.pick(groups).images.map(({ id }) => id);
    await this.api.request('POST', '/duplicates/decisions', { keep: [kept], hide: others });
  }

  async #unhideAll() {
    const ids = await this.api.ids(HIDDEN);
    if (ids.length) await this.api.request('POST', '/duplicates/decisions', { unhide: ids });
  }

  /** The changes that another client makes. Most of them leave the number of images as it is. */
  changes = {
    add: () => this.add(),
    delete: () => this.remove(),
    swap: () => this.remove().then(() => this.add()),
    hide: () => this.#hideCopies(),
    unhide: () => this.#unhideAll(),
    overwrite: () => this.#store(this.#pickId()),
    tag: () => this.api.update(this.#pickId(), { set: { tag: this.pick(TAGS) } }),
    date: () => this.api.update(this.#pickId(), { set: { tag: this.pick(TAGS), ...this.#pickDate() } }),
  };

  /**
   * Returns the images that the search view must show for a URL, in order.
   * @param {URLSearchParams} params
   * @returns {Promise<{ id: string, attributes?: Record<string, any> }[]>}
   */
  async results(params) {
    const [filter, text, like] = ['filter', 'text', 'like'].map((name) => params.get(name) ?? undefined);
    if (like && !this.colors.has(like)) return [];
    if (text || like) {
      return (await this.api.request('POST', '/search', { text, image_id: like, filter, k: MAX_IMAGES })).hits;
    }

    const images = await this.api.list(filter ? `${VISIBLE} and ${filter}` : VISIBLE);
    if (params.get('order') === 'id') return images;
    const dated = images.filter(({ attributes }) => attributes.taken);
    dated.sort((a, b) => Date.parse(b.attributes.taken.time) - Date.parse(a.attributes.taken.time));
    if (params.get('order') === 'taken') dated.reverse();
    return [...dated, ...images.filter(({ attributes }) => !attributes.taken)];
  }
}

/** @type {(ui: Ui) => Promise<URL>} */
const currentUrl = async (ui) => new URL(await ui.page.evaluate(() => location.href));

/**
 * Throws unless the screen shows what the API returns for the URL.
 * @param {Ui} ui
 * @param {Record<string, Album>} albums
 */
async function checkScreen(ui, albums) {
  const { searchParams: params, hash } = await currentUrl(ui);
  const album = albums[params.get('collection') ?? ''];
  const { api, colors } = album;
  const total = `${(await api.request('GET', '')).image_count} images`;
  const hiddenCount = (await api.ids(HIDDEN)).length;
  const unfiltered = hiddenCount ? `${total}, ${hiddenCount} hidden` : total;
  assert.equal(await ui.page.$('.busy'), null);
  if (hash === '#/duplicates') {
    /** @type {{ counts: { kind: string, image_count: number, hidden_count: number }[] }} */
    const { counts } = await api.request('GET', '/duplicates');
    const { image_count: count = 0, hidden_count: hidden = 0 } = counts.find(({ kind }) => kind === 'identical') ?? {};
    const [shown = '0 Identical'] = await ui.texts('#duplicates nav a');
    assert.equal(shown, `${count} Identical${hidden ? ` ${hidden} hidden` : ''}`);
  }
  if (hash && !hash.startsWith('#/map')) {
    // The status is not about one collection.
    assert.deepEqual(await ui.texts('#count'), hash === '#/cluster' ? [] : [unfiltered]);
    return;
  }

  const filter = params.get('filter');
  const matches = await api.list(filter ? `${VISIBLE} and ${filter}` : VISIBLE);
  const results = await album.results(params);
  assert.deepEqual(await ui.texts('#count'), [filter ? `${matches.length} of ${total}` : unfiltered]);
  if (hash) {
    const isSearch = params.has('text') || params.has('like');
    if (!isSearch && album === albums.second)
      assert.equal(Number.parseInt((await ui.texts('#map-count'))[0], 10), matches.length);
    return;
  }

  assert.deepEqual(
    await shownImages(ui),
    results.map(({ id }) => `${id} ${colors.get(id)}`),
  );

  const tags = new Map(matches.map(({ id, attributes }) => [id, attributes.tag]));
  if (params.has('caption')) {
    assert.deepEqual(
      await ui.texts('.caption'),
      results.map(({ id }) => tags.get(id)),
    );
  }

  const months = results.map(({ attributes }) => attributes?.taken?.time.slice(0, 7));
  const hasTimeline = !params.get('order') && months.some(Boolean);
  assert.deepEqual(
    (await ui.texts('.month small')).map((text) => Number.parseInt(text, 10)),
    hasTimeline ? [...new Set(months)].map((month) => months.filter((other) => other === month).length) : [],
  );

  const openId = params.get('show');
  const viewerColors = (await shownImages(ui, '#viewer[open] .hit-figure img')).map((text) => text.split(' ').at(-1));
  assert.deepEqual(viewerColors, openId ? [colors.get(openId)] : []);
}

/**
 * Returns what the user can do on the current screen, by name.
 * @param {Ui} ui
 * @param {string[]} collections
 * @param {Pick} pick
 * @returns {Promise<Record<string, () => Promise<unknown>>>}
 */
async function availableSteps(ui, collections, pick) {
  const { searchParams: params, hash } = await currentUrl(ui);
  /** @type {(selector: string, text: string) => Promise<void>} */
  const submit = async (selector, text) => {
    await ui.fill(selector, text);
    await ui.press('Enter');
    await ui.page.focus('#search');
  };
  const stay = async () => {};
  const reload = () => ui.page.reload();
  const canGoBack = await ui.page.evaluate('window.navigation?.canGoBack ?? false');
  const back = canGoBack === true && { back: () => ui.page.evaluate('navigation.back().finished.then(() => {})') };

  if (params.has('show')) return { stay, reload, next: () => ui.press('ArrowRight'), close: () => ui.press('Escape') };
  const switchCollection = () => ui.page.select('#collection', pick(collections));
  if (hash) return { stay, switchCollection, images: () => ui.click('#to-grid'), ...back };

  const ids = (await shownImages(ui)).map((text) => text.split(' ')[0]);
  const tile = () => `.hit:has([alt="${pick(ids)}"])`;
  const isBrowsing = !params.has('text') && !params.has('like');
  return {
    stay,
    reload,
    switchCollection,
    home: () => ui.click('#home'),
    search: () => submit('#text', pick(['lemon', 'sky'])),
    filter: () => submit('#filter', pick(FILTERS)),
    leave: () => ui.click(`#tabs [data-view=${pick(['labels', 'events', 'cluster'])}]`),
    map: () => ui.click('#to-map'),
    duplicates: () => ui.click('#to-duplicates'),
    ...back,
    ...(ids.length && { open: () => ui.click(`${tile()} .tile-button`) }),
    ...(ids.length && { like: () => ui.page.$eval(`${tile()} button[data-action=like]`, (button) => button.click()) }),
    ...(ids.length && isBrowsing && { sort: () => ui.page.select('#order', pick(['', 'taken'])) }),
  };
}

browserTests()(`the screen equals the API after each step of walk ${SEED}`, async ({ ui, server }) => {
  const random = seededRandom(SEED);
  /** @type {Pick} */
  const pick = (items) => items[Math.floor(random() * items.length)];
  const albums = {
    first: new Album(new Api(server, 'first'), pick),
    second: new Album(new Api(server, 'second'), pick),
  };
  for (const album of Object.values(albums)) {
    await album.api.create();
    while (album.colors.size < 2 * MIN_IMAGES) await album.add();
  }
  // The layout of a small map changes with its images. Without one, only the digest reveals a change.
  await albums.second.api.request('POST', '/fields', { field: { source: 'map' } });
  await albums.second.api.waitForJobs();
  await ui.page.setViewport({ width: 1280, height: 1600 });
  await ui.open('/?collection=first&caption=tag');

  const history = [];
  const settle = () => eventually(() => checkScreen(ui, albums));
  try {
    await settle();
    for (let i = 0; i < STEP_COUNT; i++) {
      const [stepName, step] = pick(Object.entries(await availableSteps(ui, Object.keys(albums), pick)));
      history.push(stepName);
      await step();
      await settle();

      const [open, other] = (await currentUrl(ui)).search.includes('=first')
        ? [albums.first, albums.second]
        : [albums.second, albums.first];
      const album = pick([open, open, open, other]);
      const [changeName, change] = pick(Object.entries(album.changes));
      history.push(`(${changeName})`);
      await change();
      await returnToWindow(ui);
      await settle();
    }
  } catch (error) {
    console.error(`The walk ended at ${await currentUrl(ui)} after: ${history.join(' ')}`);
    throw error;
  }
});
