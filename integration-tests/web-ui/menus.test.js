// Tests the menus, the thresholds of searches and alerts, and the viewer.
import assert from 'node:assert/strict';
import { rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Api, browserTests, eventually, eventuallyEqual, pdf, png, writeVideo } from './harness/index.js';

/** @typedef {import('./harness/ui.js').Ui} Ui */

const test = browserTests({ watchesFolder: true });
const testWithKeys = browserTests({ keys: { seller: ['--roles=read,write', '--collections=*', '--namespace=shop'] } });

/** @type {(ui: Ui, selector?: string) => Promise<string[]>} */
const shownIds = (ui, selector = '#search .hit') =>
  ui.page.evaluate(
    (selector) => [...document.querySelectorAll(selector)].map((tile) => /** @type {any} */ (tile).hit.id),
    selector,
  );

/** @type {(ui: Ui, name: string) => Promise<string | null>} */
const urlParameter = (ui, name) => ui.page.evaluate((name) => new URLSearchParams(location.search).get(name), name);

/** @type {(ui: Ui, selector: string) => Promise<string[]>} */
const labels = (ui, selector) =>
  ui.page.evaluate((selector) => [...document.querySelectorAll(selector)].map((node) => `${node.ariaLabel}`), selector);

/** @type {(ui: Ui, selector: string) => Promise<number>} */
const heightOf = (ui, selector) =>
  ui.page.evaluate((selector) => document.querySelector(selector)?.getBoundingClientRect().height ?? 0, selector);

/** @param {number} day */
const dayOf2020 = (day) => ({ time: new Date(Date.UTC(2020, 0, 1 + day)).toISOString() });

/**
 * Creates a collection, and returns a function that stores images with given relevances for "dog".
 * @param {Api} api
 */
async function createKennel(api) {
  await api.create();
  const { results } = await api.request('POST', '/embed', { inputs: [{ text: 'dog' }] });
  /** @type {number[]} */
  const dog = results[0].embedding;
  // A unit vector that is orthogonal to `dog`.
  const other = dog.map((_, i) => (i % 2 ? dog[i - 1] : -dog[i + 1]));

  /** @param {[id: string, relevance: number, attributes?: object][]} images */
  return async (...images) => {
    for (const [id, relevance, attributes] of images) {
      const probe = { text: 'dog', min_relevance: relevance };
      const { min_score: score } = await api.request('PUT', '/subscriptions/probe', probe);
      await api.request('DELETE', '/subscriptions/probe');
      const embedding = dog.map((value, i) => score * value + Math.sqrt(1 - score ** 2) * other[i]);
      await api.request('POST', '/images', { images: [{ id, embedding, attributes }] });
    }
  };
}

test('a new tag on an old image can be filtered, sorted and searched for', async ({ ui, api, collection }) => {
  const { vector_space: space } = await api.create();
  const images = Array.from({ length: 120 }, (_, day) => ({
    id: `day-${day}`,
    embedding: Array.from({ length: space.dimension }, (_, i) => Number(i === day)),
    // More attributes than one request can count, or one search can add.
    attributes: { taken: dayOf2020(day), ...Object.fromEntries([...'abcdefghijklmnopq'].map((name) => [name, 'x'])) },
  }));
  await api.request('POST', '/images', { images });
  await ui.open(`/?collection=${collection}`);
  await ui.click('#filter');
  await ui.waitForText('#facets button', '2020');

  await api.update('day-0', { set: { tag: 'holiday' } });
  await ui.click('#facets [aria-label=tag] button', 'holiday');
  await eventuallyEqual(() => shownIds(ui), ['day-0']);
  await ui.checkView('filter menu');

  await ui.fill('#filter', '');
  await ui.press('Escape');
  await eventuallyEqual(() => urlParameter(ui, 'filter'), null);
  await ui.waitFor(() => !document.body.matches('.busy') && Boolean(document.querySelector('#order [value=tag]')));
  await ui.page.select('#order', 'tag');
  await eventually(async () => assert.equal((await shownIds(ui))[0], 'day-0'));

  await ui.fill('#text', 'holiday');
  await ui.press('Enter');
  await ui.waitForText('.hit .matched', 'tag: holiday');
  assert.equal((await shownIds(ui))[0], 'day-0');
});

testWithKeys('the menus of a namespace have only its own attributes', async ({ ui, api, collection, server }) => {
  await api.create();
  await api.upsert([
    { id: 'shop/a', content: png(1), attributes: { tag: 'holiday' } },
    { id: 'shop/b', content: png(2) },
    { id: 'rival/a', content: png(3), attributes: { secret: 'holiday' } },
  ]);
  await ui.open(`/?collection=${collection}&text=holiday`);
  await ui.fill('#key-field', server.keys.seller);
  await ui.press('Enter');
  await ui.waitForText('.hit .matched', 'tag: holiday');
  await ui.click('#filter');
  await ui.waitForText('#facets [aria-label=tag]', 'holiday');
  assert.doesNotMatch(await ui.page.content(), /secret|rival/);
});

test('any value can be ticked and unticked, and the menu follows Back', async ({ ui, api, collection }) => {
  const values = ['salt or pepper', 'rock and roll', "it's (not) `b` = 1", 'between a and b \\'];
  await api.create();
  await api.upsert(values.map((a, i) => ({ id: `${i}`, content: png(i), attributes: { a, b: 'x or y' } })));
  await ui.open(`/?collection=${collection}`);
  await ui.click('#filter');
  const pressed = () => ui.texts('#facets [aria-pressed=true]');

  for (const [i, value] of values.entries()) {
    await ui.click('#facets [aria-label=a] button', value);
    await ui.click('#facets [aria-label=b] button');
    await eventuallyEqual(() => shownIds(ui), [`${i}`]);
    await eventuallyEqual(pressed, [value, 'x or y']);
    await ui.click('#facets [aria-label=a] button', value);
    await eventuallyEqual(() => urlParameter(ui, 'filter'), "b = 'x or y'");
    await ui.click('#facets [aria-label=b] button');
    await eventuallyEqual(() => urlParameter(ui, 'filter'), null);
  }

  /** @param {string} count */
  const waitForCount = (count) =>
    ui.waitFor((count) => Boolean(document.querySelector(`#facets [aria-label=b] [data-count="${count}"]`)), count);
  await ui.click('#facets [aria-label=a] button', values[0]);
  await waitForCount('1');
  await ui.page.evaluate(() => history.back());
  await waitForCount('4');
  assert.deepEqual(await pressed(), []);

  // A tap beside the menu only closes it.
  await ui.resize('landscape');
  await ui.page.mouse.click(30, 300);
  await ui.waitUntilGone('#facets');
  assert.equal(await urlParameter(ui, 'show'), null);
  await ui.click('#filter');
  await ui.click('#close-facets');
  await ui.waitUntilGone('#facets');
});

test('a filter that cannot match is explained', async ({ ui, api, collection }) => {
  await api.create();
  await api.upsert([{ id: 'a', content: png(1), attributes: { taken: dayOf2020(0), folder: '2022', price: 8 } }]);
  await ui.open(`/?collection=${collection}`);
  for (const [filter, warning] of [
    ['taken > 2023', 'taken is a date, but the filter compares it with a number. Write 2023-01-01 instead of 2023.'],
    ['folder = 2022', "Write '2022' instead of 2022."],
    ["folder = '2022' or price in (7, '8')", "Write 8 instead of '8'."],
    ['not prize = 8', 'No image has the attribute prize.'],
  ]) {
    await ui.fill('#filter', filter);
    await ui.press('Enter');
    await ui.waitForText('#filter-error', warning);
  }
  await ui.checkView('filter warning');
});

test('possible matches stand in for good ones, also in a sorted search', async ({ ui, api, collection }) => {
  const store = await createKennel(api);
  await store(
    ['1', 0.46, { taken: dayOf2020(1) }],
    ['2', 0.3, { taken: dayOf2020(2) }],
    ['3', 0.2, { taken: dayOf2020(0) }],
    ['4', 0.05, { taken: dayOf2020(9) }],
  );
  await ui.open(`/?collection=${collection}&text=dog&order=-taken`);
  await ui.waitForText('#summary', '2 possible matches');
  await eventuallyEqual(() => shownIds(ui), ['2', '1', '3', '4']);
  await ui.click('#good-matches');
  await eventuallyEqual(() => shownIds(ui), ['2', '1']);

  await store(['5', 0.9]);
  await eventuallyEqual(() => shownIds(ui), ['5']);
});

test('an alert fires for what its preview shows, at the chosen threshold', async ({ ui, api, collection }) => {
  const store = await createKennel(api);
  await store(['1', 0.46], ['2', 0.3], ['3', 0.1], ['4', 0.46, { title: 'On a leash' }]);
  await ui.open(`/?collection=${collection}#/events`);
  await ui.fill('#alert-text', 'dog');
  await eventuallyEqual(async () => (await labels(ui, '#preview-matches button')).sort(), ['1', '2', '4']);
  await ui.checkView('new alert');
  await ui.doubleClick('#events [type=submit]');
  await ui.waitForText('#events h1', 'Alert for “dog”');
  await store(['5', 0.1], ['6', 0.3]);
  await eventuallyEqual(() => ui.texts('#events ol b'), ['6']);

  await ui.waitForText('#preview-summary', 'This alert would have matched 4');
  await ui.page.focus('#threshold');
  for (let step = 0; step < 15; step++) await ui.press('ArrowRight');
  await ui.waitForText('#preview-summary', 'matched 2');
  await ui.click('#save-threshold');
  await ui.click('#confirm .primary');
  await ui.waitForText('#events .head p', 'No matches yet');
  await store(['7', 0.3], ['8', 0.46]);
  await eventuallyEqual(() => ui.texts('#events ol b'), ['8']);
  const { subscriptions } = await api.request('GET', '/subscriptions');
  assert.deepEqual(
    subscriptions.map((/** @type {any} */ item) => [item.name, item.min_relevance.toFixed(2)]),
    [['dog', '0.40']],
  );

  await ui.fill('#alert-text', 'without leash');
  await ui.waitForText('#preview-summary', 'must also describe');
  await ui.fill('#alert-text', 'dog without leash');
  await ui.waitForText('#preview-note', '“leash” counts against');
  const previewed = await labels(ui, '#preview-matches button');
  assert.ok(previewed.includes('1') && !previewed.includes('4'), `${previewed}`);
  await ui.press('Enter');
  await ui.waitForText('#events h1', 'dog without leash');
  await store(['9', 0.9, { title: 'A red leash' }], ['10', 0.9]);
  await eventuallyEqual(() => ui.texts('#events ol b'), ['10']);
});

test('an alert is never previewed or saved with another content of its image', async ({ ui, api, collection }) => {
  await api.create();
  await api.upsert(['a', 'b'].map((id, i) => ({ id, content: png(i) })));
  await ui.open(`/?collection=${collection}&like=a`);
  await ui.locate('.hit');
  await ui.click('#to-events');
  await ui.click('#alert-from-image');
  await ui.waitForText('#preview-summary', 'This alert would have matched');
  const before = await api.request('GET', '/subscriptions');

  await ui.page.focus('#threshold');
  await ui.press('ArrowRight');
  await ui.click('#save-threshold');
  await ui.locate('#confirm .primary');
  await api.upsert([{ id: 'a', content: png(2) }]);
  await ui.click('#confirm .primary');
  await ui.waitForText('#alert-error', 'a has changed');
  assert.deepEqual(await api.request('GET', '/subscriptions'), before);
  await ui.open(`/?collection=${collection}#/events/a`);
  await ui.waitForText('#preview-summary', 'a has changed');
  await ui.waitUntilGone('#threshold, #preview-matches');

  await api.request('PUT', '/subscriptions/elsewhere', { image_id: 'b' });
  await ui.click('#events nav a', 'elsewhere');
  await ui.waitForText('#preview-note', 'This uses b as it is now');
  await api.delete(['b']);
  await ui.waitForText('#preview-summary', 'b has been deleted');

  await ui.open(`/?collection=${collection}#/events/gone`);
  await ui.waitForText('#alert-error', 'The alert gone does not exist.');
  await ui.waitUntilGone('#delete-alert, #alert-preview');
  await ui.checkView('missing alert');
  await ui.click('#events nav a', 'elsewhere');
  await ui.waitForText('#events h1', 'images like b');
  await ui.waitUntilGone('#alert-error');
});

test('videos and documents in alerts and in the viewer', async ({ ui, server }) => {
  const api = new Api(server, 'photos');
  await writeFile(join(server.folder, 'first.png'), png(1));
  await eventuallyEqual(() => api.ids(), ['first.png']);
  await api.request('PUT', '/subscriptions/later', { filter: 'page > 1', once_per_file: true, appearance_gap: 3 });
  await ui.open('/?collection=photos#/events');

  writeVideo(join(server.scratch, 'clip.webm'), [2, 3, 4, 5, 6, 7]);
  await rename(join(server.scratch, 'clip.webm'), join(server.folder, 'clip.webm'));
  await writeFile(join(server.folder, 'scan.pdf'), pdf([8, 9]));
  await ui.waitForText('#events ol b', /^clip\.webm, 0:0\d$/);
  await ui.waitForText('#events ol b', 'scan.pdf, page 2');
  await ui.checkView('alert');

  await ui.click('#events ol button', 'scan.pdf');
  await ui.waitForText('#viewer-name', 'scan.pdf#page=2');
  await ui.waitForText('#viewer dl', 'page 2 of 2');
  assert.doesNotMatch((await ui.texts('#viewer dl'))[0], /score|raster|_/i);
  await ui.press('PageUp');
  await ui.waitForText('#viewer-name', /^scan\.pdf$/);
  await ui.press('PageDown');
  await ui.waitForText('#viewer-name', 'scan.pdf#page=2');
  await ui.locate('.filmstrip button');
  await ui.checkView('document');
  await ui.resize('landscape');
  assert.ok((await heightOf(ui, '.hit-figure')) > 300);
  await ui.resize('wide');
  await ui.click('#viewer .close');
  await ui.waitUntilGone('#viewer');

  await rename(join(server.folder, 'scan.pdf'), join(server.folder, 'letter.pdf'));
  await ui.waitForText('#events ol b', 'letter.pdf, page 2');
  await rm(join(server.folder, 'letter.pdf'));
  await api.delete(['letter.pdf', 'letter.pdf#page=2']);
  await eventually(async () => assert.match((await ui.texts('#events ol b')).join(), /^clip\.webm, 0:0\d$/));

  await ui.click('#events ol button', 'clip.webm');
  await ui.waitFor(() => Number(document.querySelector('video')?.readyState) > 1);
  await ui.page.evaluate(() => document.querySelector('video')?.pause());
  await ui.checkView('player');
  await ui.resize('landscape');
  assert.ok((await heightOf(ui, 'video')) > 250);
  await ui.page.focus('.seek-bar input');
  await ui.press('End');
  await ui.click('#viewer .primary', 'Find similar');
  const { images } = await api.request('POST', '/list', { filter: "video = 'clip.webm'", order_by: '-second' });
  await eventuallyEqual(() => urlParameter(ui, 'like'), images[0].id);
  await ui.waitForText('#summary', /./);
});

test('Enter on a control of the viewer repeats that control', async ({ ui, api, collection }) => {
  await api.create();
  await api.upsert(['a', 'b', 'c'].map((id, i) => ({ id, content: png(i) })));
  await ui.open(`/?collection=${collection}&show=a`);
  await ui.locate('#viewer [title=Next]');
  await ui.page.focus('#viewer [title=Next]');
  for (const id of ['b', 'c']) {
    await ui.press('Enter');
    await ui.waitForText('#viewer-name', id);
  }
  // Next is now disabled.
  await ui.press('Enter');
  await ui.press('PageUp');
  await ui.waitForText('#viewer-name', 'b');
  assert.equal(await urlParameter(ui, 'like'), null);
});
