// Tests the data layer: what is shown follows the server, and failures are reported and then recovered from.
import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Api, browserTests, eventually, eventuallyEqual, pdf, png, writeVideo } from './harness/index.js';
import { COLORS, returnToWindow, shownImages } from './harness/screen.js';

/** @typedef {import('./harness/ui.js').Ui} Ui */

const test = browserTests({ watchesFolder: true });
const testWithKeys = browserTests({
  keys: {
    outsider: ['--roles=read,write', '--collections=elsewhere'],
    seller: ['--roles=read,write', '--collections=*', '--namespace=shop'],
  },
});

/**
 * @param {string} id
 * @param {keyof typeof COLORS} color
 * @param {string} [day]
 */
const image = (id, color, day) => ({
  id,
  content: png(0, { color: COLORS[color] }),
  attributes: day ? { taken: { time: `${day}T12:00:00Z` } } : {},
});

/** @type {(ui: Ui, ...expected: string[]) => Promise<void>} */
const waitForTiles = (ui, ...expected) => eventuallyEqual(() => shownImages(ui), expected);

/** @type {(ui: Ui, key: string) => Promise<void>} */
const enterKey = async (ui, key) => {
  await ui.fill('#key-field', key);
  await ui.press('Enter');
};

/**
 * Stores one image for each of 300 days, which is more than one page of the timeline. They are embeddings, which are
 * stored much faster than files.
 * @param {Api} api
 */
async function createLongTimeline(api) {
  const { vector_space: space } = await api.create();
  const images = Array.from({ length: 300 }, (_, day) => ({
    id: `day-${day}`,
    embedding: Array.from({ length: space.dimension }, (_, i) => Number(i === day)),
    attributes: { taken: { time: new Date(Date.UTC(2020, 0, 1 + day)).toISOString() } },
  }));
  for (const part of [images.slice(0, 150), images.slice(150)]) await api.request('POST', '/images', { images: part });
}

test('a file that changes is shown with its new content and date', async ({ ui, server }) => {
  const path = join(server.folder, 'a.png');
  await writeFile(path, png(0, { width: 800, height: 600, color: COLORS.red }));
  await ui.open('/?collection=photos&caption=width');
  await waitForTiles(ui, 'a.png red');
  await ui.click('.tile-button');
  const viewerColors = async () =>
    (await shownImages(ui, '#viewer img[src^="blob:"]')).map((text) => text.split(' ')[1]);
  await eventuallyEqual(viewerColors, ['red']);

  await writeFile(path, png(0, { width: 900, height: 600, color: COLORS.blue }));
  await eventuallyEqual(viewerColors, ['blue']);
  await ui.waitForText('#viewer dl', '900');
  await ui.press('Escape');
  await waitForTiles(ui, 'a.png blue');
  await ui.waitForText('.caption', '900');
});

test('an unchanged collection is not read again, and a change fetches only new thumbnails', async (fixture) => {
  const { ui, api, collection, proxy } = fixture;
  await api.create();
  await api.upsert([image('a', 'red'), image('b', 'green')]);
  await ui.open(`/?collection=${collection}&text=lemon&caption=tag`);
  await eventuallyEqual(async () => (await shownImages(ui)).sort(), ['a red', 'b green']);

  for (let polls = 1; polls <= 3; polls++) {
    await returnToWindow(ui);
    await eventually(() => assert.ok(proxy.count(/activities/) >= polls));
  }
  assert.equal(proxy.count(/\/search/), 1);
  assert.equal(proxy.count(/\/get/), 1);

  await api.update('a', { set: { tag: 'new' } });
  await returnToWindow(ui);
  await ui.waitForText('.caption', 'new');
  assert.equal(proxy.count(/\/get/), 2);
});

test('a change keeps the place in a long timeline, which a reloaded viewer finds too', async (fixture) => {
  const { ui, api, collection } = fixture;
  await createLongTimeline(api);
  await ui.open(`/?collection=${collection}`);
  await ui.waitForText('.month h2', 'October 2020');
  // The slider works before the page has scrolled.
  await ui.page.focus('#scrubber');
  for (const month of ['September', 'August', 'July']) {
    await ui.press('ArrowDown');
    await eventuallyEqual(() => ui.page.$eval('#scrubber', (node) => node.ariaValueText), `${month} 2020`);
  }

  const top = (/** @type {string} */ id) =>
    ui.waitFor((id) => document.querySelector(`.hit:has([alt="${id}"])`)?.getBoundingClientRect().top, id);
  const previousTop = await top('day-210');
  await api.delete(['day-205', ...Array.from({ length: 40 }, (_, i) => `day-${260 + i}`)]);
  await returnToWindow(ui);
  await ui.waitForText('#count', '259 images');
  await ui.waitFor(() => !document.querySelector('[alt="day-205"]'));
  assert.equal(await top('day-210'), previousTop);

  await ui.open(`/?collection=${collection}&show=day-5`);
  await ui.click('#viewer [title=Next]');
  await ui.waitForText('#viewer-name', 'day-4');
});

test('a video or document is one tile, and counts once', async ({ ui, api, collection, server }) => {
  const folder = join(server.scratch, collection);
  await mkdir(folder);
  writeVideo(join(folder, 'clip.webm'), [1, 2, 3]);
  await writeFile(join(folder, 'scan.pdf'), pdf([4, 5, 6]));
  await server.cli('index', folder, '--collection', collection);
  const ids = async () => (await shownImages(ui)).map((text) => text.split(' ')[0]).sort();
  const frames = await api.ids('exists(video)');
  await ui.open(`/?collection=${collection}`);
  await eventuallyEqual(ids, [frames[0], 'scan.pdf']);
  await ui.waitForText('#count', /^2 files$/);

  await api.delete([frames[0], 'scan.pdf']);
  await returnToWindow(ui);
  await eventuallyEqual(ids, [frames[1], 'scan.pdf#page=2']);
  const { duration } = (await api.request('GET', `/images/${encodeURIComponent(frames[1])}`)).file_attributes;
  await eventuallyEqual(async () => (await ui.texts('.tile-badge')).sort(), [`0:0${Math.floor(duration)}`, '3 pages']);
  await ui.checkView('files');

  await ui.open(`/?collection=${collection}&filter=exists(pages)`);
  await ui.waitForText('#count', /^1 of 2 files$/);
  await ui.open(`/?collection=${collection}&filter=exists(pages) and page > 1`);
  await eventuallyEqual(ids, ['scan.pdf#page=2', 'scan.pdf#page=3']);
  await ui.waitForText('#count', `2 of ${frames.length + 1} images`);
});

test('a server that hangs is reported on every view, and then recovers', async ({ ui, api, collection, server }) => {
  await api.create();
  await ui.open(`/?collection=${collection}#/cluster`);
  await ui.waitForText('#cluster h1', 'Healthy');
  assert.equal(await ui.page.title(), 'Status – Omma');

  server.freeze();
  await ui.waitForText('#cluster h1', 'not responding');
  await ui.click('#to-grid');
  await ui.waitForText('#outage', 'not responding');
  assert.equal(await ui.page.title(), 'Omma');
  await ui.checkView('outage');

  server.thaw();
  await ui.waitForText('#panel', 'No images');
  await eventuallyEqual(() => ui.page.$eval('#outage', (node) => node.textContent), '');
});

test('what failed while the server was down loads afterward', async ({ ui, api, collection, proxy }) => {
  await api.create();
  await api.upsert([image('a', 'red', '2020-01-01'), image('b', 'green', '2021-01-01')]);
  const thumbnails = proxy.inject({ status: 503 }, /\/get/);
  await ui.open(`/?collection=${collection}`);
  await waitForTiles(ui, 'b none', 'a none');

  const outage = proxy.inject('cut');
  await ui.fill('#filter', 'taken < 2020-06-01');
  await ui.press('Enter');
  await ui.waitForText('#notice', 'The server is not responding. Trying again.');
  await api.upsert([image('c', 'blue', '2019-01-01')]);
  await eventually(() => assert.ok(thumbnails.count > 6));

  thumbnails.end();
  outage.end();
  await waitForTiles(ui, 'a red', 'c blue');
  await ui.waitForText('#count', '2 of 3 images');
  await ui.waitUntilGone('#notice');

  const offline = proxy.inject('cut', /./);
  await ui.click('#to-labels');
  await ui.waitForText('#outage', 'not responding');
  offline.end();
  await ui.waitForText('#labels h1', 'Find wrong labels');
});

test('a collection that is gone is never replaced by another', async ({ ui, api, collection, server }) => {
  await ui.open(`/?collection=${collection}#/labels`);
  await ui.waitForText('#unavailable', `The collection ${collection} does not exist.`);
  assert.deepEqual(await ui.texts('#labels'), []);
  await ui.checkView('collection not found');

  await api.create();
  await api.upsert([image('a', 'red')]);
  await new Api(server, 'created-elsewhere').create();
  await returnToWindow(ui);
  await ui.waitForText('#labels', /\w/);
  await ui.click('#to-grid');
  await waitForTiles(ui, 'a red');

  await api.request('DELETE', '');
  await returnToWindow(ui);
  await ui.waitForText('#unavailable', 'does not exist');
  await waitForTiles(ui);
  await ui.page.select('#collection', 'created-elsewhere');
  await ui.waitForText('#panel', 'No images in created-elsewhere');
});

test('rejected searches are explained in sentences', async ({ ui, api, collection }) => {
  await api.create();
  await api.upsert([image('a', 'red'), image('b', 'green')]);
  await ui.open(`/?collection=${collection}`);
  await waitForTiles(ui, 'a red', 'b green');
  await ui.drop([{ name: 'empty.png', type: 'image/png', content: Buffer.alloc(0) }]);
  await ui.waitForText('#panel', 'empty.png: The file is empty.');

  await ui.open(`/?collection=${collection}&filter=a+>`);
  await ui.waitForText('#filter-error', 'expected a value');

  const examples = Array.from({ length: 17 }, (_, i) => `&less=${i}`).join('');
  await ui.open(`/?collection=${collection}${examples}`);
  await ui.waitForText('#notice', 'A search can combine at most 16 examples and texts.');

  await ui.page.keyboard.type('2022 dog');
  assert.equal(await ui.page.$eval('input#text', (field) => field.value), '2022 dog');

  await ui.open(`/?collection=${collection}&like=a`);
  await waitForTiles(ui, 'b green');
  await ui.page.focus('.frame');
  await ui.page.keyboard.down('Shift');
  await ui.press('ArrowLeft');
  await ui.page.keyboard.up('Shift');
  await ui.waitFor(() => location.search.includes('crop='));
  await ui.page.evaluate(() => history.back());
  await ui.waitUntilGone('#reset-crop');
  await ui.waitFor(() => location.search.endsWith('like=a'));

  await api.delete(['a']);
  await returnToWindow(ui);
  await ui.waitForText('#notice', 'no longer in the collection');
});

testWithKeys('a key can be rejected, changed and forgotten', async ({ ui, api, collection, server }) => {
  await api.create();
  await api.upsert([image('a', 'red')]);
  await ui.open('/');
  for (const key of [`“${server.keys.admin.slice(0, 9)}”`, 'omma.\u200bkey', 'wrong']) {
    await ui.waitFor(() => document.querySelector('#key[open]') !== null);
    await ui.page.$eval('input#key-field', (field, key) => Object.assign(field, { value: key }).id, key);
    await ui.press('Enter');
    await ui.waitFor((key) => sessionStorage.getItem('omma.key') === key, key);
    await ui.waitForText('#key-text', 'That key was not accepted.');
  }

  await ui.click('#key-cancel');
  await ui.click('#unavailable button', 'Enter a key');
  await enterKey(ui, server.keys.outsider);
  await ui.waitForText('#unavailable', 'Your API key has no access to any collection.');
  await ui.checkView('no access');

  await ui.click('#unavailable button', 'Change key');
  await enterKey(ui, server.keys.admin);
  await waitForTiles(ui, 'a red');
  await ui.waitFor((collection) => location.search === `?collection=${collection}`, collection);

  await ui.click('#change-key');
  await ui.checkView('change key');
  await ui.click('#key-forget');
  await ui.waitForText('#key-title', 'API key required');
  await waitForTiles(ui);
  assert.equal(await ui.page.evaluate(() => sessionStorage.length), 0);
});

testWithKeys('a key with a namespace sees changes, although it gets no digest', async (fixture) => {
  const { ui, api, collection, server } = fixture;
  await api.create();
  await api.upsert([image('shop/a', 'red'), image('other/b', 'green')]);
  await ui.open(`/?collection=${collection}`);
  await enterKey(ui, server.keys.seller);
  await waitForTiles(ui, 'shop/a red');
  await api.upsert([image('shop/a', 'blue')]);
  await returnToWindow(ui);
  await waitForTiles(ui, 'shop/a blue');
});
