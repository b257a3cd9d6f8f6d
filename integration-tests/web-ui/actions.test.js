// Tests that actions change only what the user has chosen, and can be undone: bulk changes, the map, labels and jobs.
import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { browserTests, eventually, eventuallyEqual, pdf, png } from './harness/index.js';

/** @import { Fixture } from './harness/index.js' */

const test = browserTests();

/**
 * Creates the collection, with the images `10.png`, `11.png` and so on.
 * @param {Fixture} fixture
 * @param {object[]} attributesOfImages
 */
async function createImages({ api }, attributesOfImages, settings = {}) {
  await api.create(settings);
  await api.upsert(attributesOfImages.map((attributes, i) => ({ id: `${i + 10}.png`, content: png(i), attributes })));
}

/**
 * Returns the values of an attribute, in the order of the images' IDs.
 * @param {Fixture} fixture
 * @param {string} name
 */
const valuesOf = async ({ api }, name) => (await api.list()).map(({ attributes }) => attributes[name]);

/**
 * Selects images in the grid.
 * @param {Fixture} fixture
 * @param {string[]} ids
 */
async function select({ ui }, ids) {
  for (const id of ids) {
    await ui.page.keyboard.down('Control');
    await ui.click(`.hit img[alt="${id}"]`);
    await ui.page.keyboard.up('Control');
  }
  await ui.waitForText('#selection-bar b', `${ids.length} selected`);
}

/**
 * Fills in the dialog for an attribute, and waits until it announces `expected`.
 * @param {Fixture} fixture
 * @param {string} name
 * @param {string} value
 * @param {string | RegExp} expected
 */
async function prepareChange({ ui }, name, value, expected) {
  await ui.click('#selection-bar button', 'Set attribute');
  await ui.fill('#set-name', name);
  await ui.fill('#set-value', value);
  await ui.waitForText('#set-attribute', expected);
}

test('a change ends the selection, says what it replaces, and is undone from another tab', async (fixture) => {
  const { ui, collection } = fixture;
  await createImages(fixture, [{ trip: 'home' }, {}, { trip: 'rome' }, {}]);
  await ui.open(`/?collection=${collection}`);

  await select(fixture, ['10.png', '11.png']);
  await prepareChange(fixture, 'trip', 'zoo', 'Stores the text “zoo” on 2 images. This replaces 1 existing value.');
  await ui.checkView('set-attribute');
  await ui.doubleClick('#set-attribute .primary');
  await ui.waitForText('#change-notice', 'Set trip on 2 images, replacing 1 value.');
  assert.deepEqual(await ui.texts('#viewer, #selection-bar'), []);

  await select(fixture, ['12.png', '13.png']);
  await ui.checkView('change-notice');
  await prepareChange(fixture, 'trip', 'rome', 'on 1 image. 1 image has this value already.');
  await ui.press('Enter');
  await ui.waitForText('#change-notice', 'Set trip on 1 image.');
  assert.deepEqual(await valuesOf(fixture, 'trip'), ['zoo', 'zoo', 'rome', 'rome']);

  await ui.click('#to-duplicates');
  await ui.doubleClick('#change-notice button', 'Undo');
  await ui.waitForText('#change-notice', 'Restored trip on 1 image.');
  assert.deepEqual(await valuesOf(fixture, 'trip'), ['zoo', 'zoo', 'rome', undefined]);
  await ui.click('#change-notice button', 'Undo earlier change');
  await ui.waitForText('#change-notice', 'Restored trip on 2 images.');
  assert.deepEqual(await valuesOf(fixture, 'trip'), ['home', undefined, 'rome', undefined]);
  assert.deepEqual(await ui.texts('#change-notice button.plain'), []);
});

test('a change can be undone after its notice was dismissed', async (fixture) => {
  const { ui, collection } = fixture;
  await createImages(fixture, [{ trip: 'home' }]);
  await ui.open(`/?collection=${collection}`);
  await select(fixture, ['10.png']);
  await prepareChange(fixture, 'trip', 'zoo', 'on 1 image');
  await ui.press('Enter');
  await ui.click('#change-notice .dismiss');
  await ui.checkView('dismissed-notice');

  await ui.click('#last-change');
  await ui.waitForText('#change-notice', 'Set trip on 1 image, replacing 1 value.');
  await ui.press('Enter');
  await ui.waitForText('#change-notice', 'Restored trip on 1 image.');
  assert.deepEqual(await valuesOf(fixture, 'trip'), ['home']);
  await ui.click('#change-notice .dismiss');
  await ui.waitUntilGone('#last-change, #change-notice');
});

test('neither a change nor its undo overwrites a later write', async (fixture) => {
  const { ui, api, collection, proxy } = fixture;
  await createImages(fixture, [{}, {}, {}, {}, {}]);
  await ui.open(`/?collection=${collection}`);
  await select(fixture, await api.ids());
  await prepareChange(fixture, 'trip', 'zoo', 'on 5 images');

  // Another client writes between the read and the write.
  const hang = proxy.inject('hang', /^POST .*\/update$/);
  await ui.press('Enter');
  await eventuallyEqual(() => hang.count, 1);
  await api.update('10.png', { set: { trip: 'early' } });
  await api.update('11.png', { set: { stars: 1 } });
  hang.end();
  await ui.waitForText('#change-notice', 'Changed trip on 4 of 5 images. Skipped 1 image');

  await api.update('12.png', { set: { trip: 'late' } });
  await api.update('13.png', { set: { stars: 3 } });
  await api.delete(['14.png']);
  proxy.inject('lose-response', /^POST .*\/update$/, { times: 2 });
  await ui.click('#change-notice button', 'Undo');
  await ui.waitForText('#change-notice', 'Restored trip on 2 images. Skipped 2 images');
  const attributes = (await api.list()).map((image) => image.attributes);
  assert.deepEqual(attributes, [{ trip: 'early' }, { stars: 1 }, { trip: 'late' }, { stars: 3 }]);
});

test('a change that fails halfway says so, keeps the selection, and can be undone', async (fixture) => {
  const { ui, api, collection, proxy } = fixture;
  // Embeddings are much cheaper to store than files.
  await api.create({ vector_space: { id: 'test', dimension: 2 } });
  const images = Array.from({ length: 1200 }, (_, i) => ({ id: `${i}`, embedding: [1, i], attributes: { rank: i } }));
  for (let from = 0; from < images.length; from += 200) {
    await api.request('POST', '/images', { images: images.slice(from, from + 200) });
  }
  const before = await valuesOf(fixture, 'rank');
  await ui.open(`/?collection=${collection}`);
  await ui.locate('.hit');
  const ids = JSON.stringify(images.map(({ id }) => id));
  await ui.page.evaluate(`import('./assets/selection.js').then(({ selection }) => selection.add(${ids}))`);

  await prepareChange(fixture, 'rank', 'none', 'This replaces 1,200 existing values.');
  const fault = proxy.inject({ status: 500 }, /^POST .*\/update$/, { after: 1 });
  await ui.press('Enter');
  await ui.waitForText('#change-notice', 'Changed rank on 1,000 of 1,200 images. The server returned status 500.');
  await ui.waitForText('#selection-bar b', '1,200 selected');

  fault.end();
  await ui.click('#change-notice button', 'Undo');
  await ui.waitForText('#change-notice', 'Restored rank');
  assert.deepEqual(await valuesOf(fixture, 'rank'), before);
});

test('an attribute can be removed, and its values return with their exact types', async (fixture) => {
  const { ui, api, collection } = fixture;
  const values = [['a', 'b'], [1, 2.5], { time: '2024-05-01T10:00:00.123456Z' }, '7', false, 0, 0];
  await createImages(fixture, [...values.map((size) => ({ size })), {}]);
  await fixture.server.cli('update', '-c', collection, '15.png', '--set', 'size=5.0');
  await fixture.server.cli('update', '-c', collection, '16.png', '--set', 'size=9007199254740993');
  const etags = async () => (await api.list()).map(({ etag }) => etag);
  const before = await etags();

  await ui.open(`/?collection=${collection}`);
  await select(fixture, await api.ids());
  await prepareChange(fixture, 'size', '', 'Remove from 7 images');
  await ui.click('#remove-attribute');
  await ui.waitForText('#change-notice', 'Removed size from 7 images.');
  assert.deepEqual(await api.ids('exists(size)'), []);

  await ui.click('#change-notice button', 'Undo');
  await ui.waitForText('#change-notice', 'Restored size on 7 images.');
  assert.deepEqual(await etags(), before);
});

test('a value gets the declared type of its attribute, and can be undone', async (fixture) => {
  const { ui, collection } = fixture;
  await createImages(fixture, [{}], { attribute_types: { sku: 'string', price: 'float' } });
  await ui.open(`/?collection=${collection}`);

  for (const { name, input, announced, stored } of [
    { name: 'sku', input: '417', announced: 'the text “417”', stored: '417' },
    { name: 'price', input: '5', announced: 'the number “5”', stored: 5 },
  ]) {
    await select(fixture, ['10.png']);
    await prepareChange(fixture, name, input, announced);
    await ui.press('Enter');
    await ui.waitForText('#change-notice', `Set ${name}`);
    assert.deepEqual(await valuesOf(fixture, name), [stored]);
    await ui.click('#change-notice button', 'Undo');
    await ui.waitForText('#change-notice', `Restored ${name} on 1 image.`);
  }
  await select(fixture, ['10.png']);
  await prepareChange(fixture, 'price', 'cheap', 'price must be a number');
});

test('the tile of a document changes all of its pages', async (fixture) => {
  const { ui, api, collection, server } = fixture;
  await writeFile(join(server.folder, 'a.pdf'), pdf([1, 2, 3]));
  await writeFile(join(server.folder, 'b.pdf'), pdf([4, 5]));
  await server.cli('index', server.folder, '-c', collection);
  await ui.open(`/?collection=${collection}`);

  await select(fixture, ['a.pdf']);
  await prepareChange(fixture, 'tag', 'tax', /Include 2 other frames and pages.*on 3 images/);
  await ui.press('Enter');
  await eventuallyEqual(() => api.ids("tag = 'tax'"), ['a.pdf', 'a.pdf#page=2', 'a.pdf#page=3']);
});

test('a tagged document is one result, and the map names its pages', async ({ ui, api, collection, server }) => {
  const folder = join(server.scratch, collection);
  await mkdir(folder);
  await writeFile(join(folder, 'report.pdf'), pdf([1, 2, 3]));
  await server.cli('index', folder, '-c', collection);
  for (const id of await api.ids()) await api.update(id, { set: { tag: 'quarterly' } });
  await api.upsert([
    { id: 'upload.pdf', content: pdf([4, 5]) },
    ...[6, 7, 8].map((seed) => ({ id: `${seed}.png`, content: png(seed) })),
  ]);
  await ui.open(`/?collection=${collection}`);
  const badges = async () => (await ui.texts('.tile-badge:not(:empty)')).sort();
  await eventuallyEqual(badges, ['3 pages', 'Page 1 of 2']);

  for (const { query, count } of [
    { query: 'text=quarterly', count: 1 },
    { query: 'text=report', count: 1 },
    { query: 'text=quarterly&filter=page > 0', count: 3 },
  ]) {
    await ui.open(`/?collection=${collection}&${query}`);
    await ui.waitForText('#summary', new RegExp(`^${count} result`));
    await eventuallyEqual(async () => (await ui.texts('.matched:not(:empty)')).length, count);
  }

  await api.request('POST', '/fields', { field: { source: 'map' } });
  await api.waitForJobs();
  await ui.open(`/?collection=${collection}#/map`);
  await ui.waitForText('#map-count', '7 photos, frames and pages');
  await api.update('6.png', { set: { stars: 1 } });
  const options = () => ui.page.$$eval('#map-color option', (nodes) => nodes.map((node) => node.textContent));
  await eventuallyEqual(async () => (await options()).slice(0, 3), ['cluster', 'stars', 'tag']);
  assert.doesNotMatch((await options()).join(), /file_|omma\.|map\./);
  await ui.checkView('map-of-pages');

  await ui.click('#to-grid');
  await eventuallyEqual(badges, ['3 pages', 'Page 1 of 2']);
  await api.delete(['report.pdf#page=2', 'report.pdf#page=3']);
  await eventuallyEqual(badges, ['Page 1 of 2', 'Page 1 of 3']);
});

/**
 * Opens the map of 30 images, of which every third has the color red.
 * @param {Fixture} fixture
 */
async function openMap(fixture) {
  const { ui, api, collection } = fixture;
  await createImages(
    fixture,
    Array.from({ length: 30 }, (_, i) => ({ color: i % 3 ? 'blue' : 'red' })),
  );
  await api.request('POST', '/fields', { field: { source: 'map' } });
  await api.waitForJobs();
  await ui.open(`/?collection=${collection}#/map/color`);
  await ui.waitForText('#map-count', '30 images');
}

/** @param {Fixture} fixture */
async function lassoEverything({ ui }) {
  const { mouse, keyboard } = ui.page;
  const [left, top, right, bottom] = await ui.waitFor(() => {
    const { left, top, right, bottom } = /** @type {Element} */ (
      document.querySelector('#map canvas')
    ).getBoundingClientRect();
    return [left + 8, top + 8, right - 8, bottom - 8];
  });
  await keyboard.down('Shift');
  await mouse.move(left, top);
  await mouse.down();
  await mouse.move(right, top);
  await mouse.move(right, bottom);
  await mouse.move(left, bottom);
  await mouse.up();
  await keyboard.up('Shift');
}

test('the lasso selects only the chosen value of the legend', async (fixture) => {
  const { ui, api } = fixture;
  await openMap(fixture);
  await ui.click('#map-legend button', 'red');
  await ui.waitForText('#map-count', '10 images');
  await lassoEverything(fixture);
  await prepareChange(fixture, 'color', 'green', 'on 10 images. This replaces 10 existing values.');
  await ui.press('Enter');

  // The chosen value no longer exists, so the map shows all images again.
  await ui.waitForText('#map-legend button', 'green');
  await ui.waitForText('#map-count', '30 images');
  assert.equal((await api.ids("color = 'blue'")).length, 20);
  await ui.checkView('map-after-change');
});

test('during a search, the lasso selects only the highlighted images', async (fixture) => {
  const { ui, api, collection } = fixture;
  await openMap(fixture);
  await api.upsert(Array.from({ length: 10 }, (_, i) => ({ id: `more${i}.png`, content: png(100 + i) })));
  await ui.open(`/?collection=${collection}&text=zebra#/map`);
  await ui.waitForText('#map-count', '40 images');
  await ui.waitForText('#map-search', 'No good matches');
  await lassoEverything(fixture);
  await ui.waitForText('#selection-bar b', '30 selected');
});

test('the map and the selection follow changes, also after an outage', async (fixture) => {
  const { ui, api, proxy } = fixture;
  await openMap(fixture);
  await lassoEverything(fixture);
  await ui.waitForText('#selection-bar b', '30 selected');

  const outage = proxy.inject({ status: 503 }, /^POST .*\/list/);
  await api.upsert([1, 2].map((i) => ({ id: `new${i}.png`, content: png(100 + i) })));
  await api.delete(['10.png', '11.png', '12.png', '13.png', '14.png']);
  await ui.waitForText('#map-notice', 'cannot reach');
  outage.end();

  await ui.waitForText('#map-count', '27 images');
  await ui.waitForText('#selection-bar b', '25 selected');
  assert.deepEqual((await ui.texts('#map-notice')).join(''), '');
  await ui.click('#export-selection');
  const code = await ui.page.$eval('textarea#export-code', ({ value }) => value);
  assert.deepEqual(JSON.parse(code.split('\n')[0].replace('ids = ', '')).sort(), await api.ids('exists(color)'));
});

/**
 * Opens the review of 40 images, of which the first four have the label "cap" instead of "hat".
 * @param {Fixture} fixture
 */
async function openLabels(fixture) {
  const { ui, collection } = fixture;
  await createImages(
    fixture,
    Array.from({ length: 40 }, (_, i) => ({ label: i < 4 ? 'cap' : 'hat' })),
  );
  await ui.open(`/?collection=${collection}#/labels`);
  await ui.waitFor(() => document.querySelector('#label-attributes option') !== null);
  await ui.fill('#label-attribute', 'lable');
  await ui.press('Enter');
  await ui.waitForText('#mislabeled-setup', /No image has .*lable/);

  await ui.fill('#label-attribute', 'label');
  await ui.press('Enter');
  await ui.waitForText('#label-position', '1 of 4');
}

/** @param {Fixture} fixture */
const shownLabelId = ({ ui }) => ui.waitFor(() => document.querySelector('.label-image img')?.getAttribute('alt'));

test('a double click or a held key decides one label, and Undo survives a change of tab', async (fixture) => {
  const { ui, api } = fixture;
  await openLabels(fixture);
  const first = await shownLabelId(fixture);
  await ui.doubleClick('#labels button', 'Accept', () => ui.waitForText('[aria-busy=false] #label-position', '2 of 4'));
  const second = await shownLabelId(fixture);
  await ui.page.keyboard.down('Enter');
  await ui.waitForText('[aria-busy=false] #label-position', '3 of 4');
  await ui.page.keyboard.down('Enter');
  await ui.page.keyboard.up('Enter');

  await ui.click('#to-grid');
  await ui.click('#to-labels');
  await ui.waitForText('[aria-busy=false] #label-position', '3 of 4');
  assert.deepEqual(await api.ids('exists(label_reviewed)'), [first, second].sort());
  await ui.checkView('labels');

  await api.update(second, { set: { label: 'beret' } });
  await ui.click('#labels button', 'Undo');
  await ui.waitForText('#labels .error-message', 'Not undone.');
  await ui.click('#labels button', 'Undo');
  await ui.waitForText('#label-last-action', 'Undone.');
  assert.deepEqual(await api.ids("label = 'beret'"), [second]);
  assert.deepEqual((await api.list(`id = '${first}'`))[0].attributes, { label: 'cap' });
});

test('the label review follows changes, and recovers from an outage', async (fixture) => {
  const { ui, api, proxy } = fixture;
  await openLabels(fixture);
  const outage = proxy.inject('cut', /^GET .*\/images\?/);
  await api.delete([await shownLabelId(fixture)]);
  await ui.waitForText('#labels .error-message', 'not responding');
  outage.end();

  await ui.waitForText('#label-review h1', '3 labels to review');
  await ui.waitForText('.label-image', 'This image has changed');
  await ui.press('a');
  await ui.click('#labels button', 'Next');
  await ui.waitForText('#label-position', '1 of 3');
  assert.deepEqual(await ui.texts('#labels .error-message'), []);
  assert.deepEqual(await api.ids('exists(label_reviewed)'), []);
});

test('canceling a job needs a confirmation, and a backfill can be resumed', async (fixture) => {
  const { ui, api, collection, proxy } = fixture;
  await openLabels(fixture);
  /** @param {string} action */
  const jobButton = (action) => `.jobs [aria-label="${action}: Adding mislabeled, ${collection}"]`;
  const cancel = async () => {
    await ui.click('#status-link');
    await ui.click(jobButton('Cancel'));
    await ui.click('#confirm button', 'Cancel the job');
    await ui.locate(jobButton('Resume'));
  };

  await ui.click('#status-link');
  await ui.doubleClick(jobButton('Cancel'));
  await ui.waitForText('#confirm', 'not even new ones');
  await ui.checkView('cancel-job');
  await ui.click('#confirm button', 'Keep the job');
  assert.equal(proxy.count(/\/cancel$/), 0);

  await cancel();
  await api.upsert([{ id: 'new.png', content: png(100), attributes: { label: 'cap' } }]);
  await ui.click(jobButton('Resume'));
  await eventually(async () => assert.equal((await api.ids('exists(mislabeled.score)')).length, 41));

  await cancel();
  await ui.click('#to-labels');
  await ui.click('#mislabeled-job button', 'Resume');
  await ui.waitUntilGone('#mislabeled-job');
});
