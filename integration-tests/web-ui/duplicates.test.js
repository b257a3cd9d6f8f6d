// Tests the review of duplicates.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { copyFile, mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Api, browserTests, eventually, eventuallyEqual, pdf, photo, png, writeVideo } from './harness/index.js';

/** @import { Fixture } from './harness/index.js' */

const test = browserTests({ watchesFolder: true });
const HIDDEN = 'omma.duplicates.hidden = true';
const SCAN = /^POST .*\/duplicates$/;

/**
 * Creates `count` pairs of identical images: `a.png` and `a copy.png`, and so on.
 * @param {Fixture} fixture
 * @param {number} count
 */
async function createPairs({ api }, count) {
  await api.create();
  const names = [...'abcdefgh'.slice(0, count)];
  await api.upsert(
    names.flatMap((name, i) => [name, `${name} copy`].map((id) => ({ id: `${id}.png`, content: png(i) }))),
  );
}

/**
 * @param {Fixture} fixture
 * @param {number} count
 */
async function openPairs(fixture, count) {
  const { ui, api, collection } = fixture;
  await createPairs(fixture, count);
  await api.request('POST', '/duplicates', {});
  await ui.open(`/?collection=${collection}#/duplicates`);
  await waitForCards(fixture, 'a.png Keep, a copy.png Duplicate');
}

/**
 * Waits until the review is idle, and shows these names and statuses.
 * @param {Fixture} fixture
 * @param {string} expected
 */
function waitForCards({ ui }, expected) {
  const read = async () => {
    const names = await ui.texts('body:not(.busy) .card .file');
    const statuses = await ui.texts('.card .verdict b');
    return names.map((name, i) => `${name} ${statuses[i]}`).join(', ');
  };
  return eventuallyEqual(read, expected);
}

test('a search says that no scan has run, and a double click starts one scan', async (fixture) => {
  const { ui, collection, proxy } = fixture;
  await createPairs(fixture, 2);
  await ui.open(`/?collection=${collection}&like=a.png`);
  await ui.click('#hide-duplicates');
  await ui.click('#duplicate-hint a', 'Scan for duplicates');

  const slowStart = proxy.inject('delay-response', SCAN);
  await ui.doubleClick('#find');
  await ui.press('Enter');
  slowStart.end();
  await ui.waitForText('#duplicates h1', '2 duplicates');
  assert.equal(proxy.count(SCAN), 1);
});

test('a double click decides one group, and Undo survives a change of tab', async (fixture) => {
  const { ui, api } = fixture;
  await openPairs(fixture, 3);
  await ui.doubleClick('.toolbar .primary', 'Keep', () => waitForCards(fixture, 'b.png Keep, b copy.png Duplicate'));
  await ui.waitForText('#duplicates nav a', '3 Identical 1 hidden');

  await ui.click('#to-grid');
  await ui.click('#to-duplicates');
  await waitForCards(fixture, 'b.png Keep, b copy.png Duplicate');
  assert.deepEqual(await api.ids(HIDDEN), ['a copy.png']);
  await ui.click('.toolbar button', 'Undo');
  await waitForCards(fixture, 'a.png Keep, a copy.png Duplicate');
  assert.deepEqual(await api.ids(HIDDEN), []);

  // Unlike a decision, a step may be repeated quickly.
  await ui.doubleClick('.toolbar button', 'Next', () => waitForCards(fixture, 'b.png Keep, b copy.png Duplicate'));
  await waitForCards(fixture, 'c.png Keep, c copy.png Duplicate');
});

test('Undo leaves alone what someone else has decided since', async (fixture) => {
  const { ui, api } = fixture;
  await openPairs(fixture, 3);
  await ui.press('k');
  await waitForCards(fixture, 'b.png Keep, b copy.png Duplicate');
  await ui.doubleClick('#hide-all');
  await ui.waitForText('body:not(.busy) #last-action', 'Hid 2 copies.');

  await api.request('POST', '/duplicates/decisions', { keep: ['a copy.png', 'b copy.png'], hide: ['a.png', 'b.png'] });
  await ui.click('.toolbar button', 'Undo');
  await ui.waitForText('body:not(.busy) #last-action', 'Undone, except for 1 copy');
  await ui.click('.toolbar button', 'Undo');
  await ui.waitForText('#last-action', 'Not undone');
  assert.deepEqual(await api.ids(HIDDEN), ['a.png', 'b.png']);
  // Both hidden images are the representatives of their groups.
  await ui.waitForText('#duplicates nav a', '3 Identical 2 hidden');
});

test('the header counts hidden copies apart, and no preview of an alert has them', async (fixture) => {
  const { ui, api, collection, server } = fixture;
  await openPairs(fixture, 2);
  const folder = join(server.scratch, collection);
  await mkdir(folder);
  for (const name of ['scan.pdf', 'scan copy.pdf']) await writeFile(join(folder, name), pdf([4, 5, 6]));
  await server.cli('index', folder, '-c', collection);
  await api.request('POST', '/duplicates', {});
  await ui.waitForText('#duplicates h1', '3 duplicates');
  await ui.click('#hide-all');
  await ui.waitForText('body:not(.busy) #last-action', 'Hid 3 copies.');
  await ui.waitForText('#count', '6 files, 3 hidden');
  await ui.checkView('hidden-count');
  await ui.click('#duplicates nav a', 'Cropped');
  await ui.waitUntilGone('#last-action:not(:empty)');

  for (const [name, query] of Object.entries({
    like: { image_id: 'a.png', min_score: -1 },
    all: { filter: 'width > 0' },
  })) {
    await api.request('PUT', `/subscriptions/${name}`, query);
    await ui.open(`/?collection=${collection}#/events/${name}`);
    await ui.waitForText('#events [aria-current]', name);
    await ui.waitForText('#preview-summary', 'would have matched 3 of');
  }

  // A hidden copy stays in the preview if its kept copy does not match.
  await api.request('PUT', '/subscriptions/copy', {
    image_id: 'a.png',
    min_score: -1,
    filter: { ids: ['b copy.png'] },
  });
  await ui.open(`/?collection=${collection}#/events/copy`);
  await ui.waitForText('#events [aria-current]', 'copy');
  await ui.waitForText('#preview-summary', 'would have matched 1 of');
});

test('separated images are grouped again by Undo', async (fixture) => {
  const { ui } = fixture;
  await openPairs(fixture, 2);
  await ui.press('x');
  await ui.waitForText('#duplicates h1', '1 duplicate');
  await ui.click('.toolbar button', 'Undo');
  await ui.waitForText('#duplicates h1', '2 duplicates');
  await waitForCards(fixture, 'a.png Keep, a copy.png Duplicate');
});

test('the groups and counts follow changes, also after an outage', async (fixture) => {
  const { ui, api, proxy } = fixture;
  await openPairs(fixture, 5);
  await ui.press('n');
  await ui.waitForText('#group-position', '2 of 5');

  const outage = proxy.inject('cut', /^GET .*\/duplicates\?/);
  await api.delete(['a copy.png']);
  await api.upsert([{ id: 'e.png', content: png(100) }]);
  await ui.waitForText('#duplicates .error-message', 'not responding');
  outage.end();
  await ui.waitForText('#duplicates nav a', '3 Identical');
  await ui.waitForText('#group-position', '1 of 3');
  await waitForCards(fixture, 'b.png Keep, b copy.png Duplicate');
  assert.deepEqual(await ui.texts('#duplicates .error-message'), []);

  await api.delete(['b.png']);
  await waitForCards(fixture, 'c.png Keep, c copy.png Duplicate');
});

test('videos and documents are hidden as a whole, and photos are compared by their originals', async (fixture) => {
  const { ui, server } = fixture;
  const api = new Api(server, 'photos');
  /** @param {string} name */
  const path = (name) => join(server.folder, name);
  await writeFile(path('cat.jpg'), photo('cat'));
  const halve = [
    '-loglevel',
    'error',
    '-i',
    path('cat.jpg'),
    '-vf',
    'scale=iw/2:-1',
    '-q:v',
    '2',
    path('cat-small.jpg'),
  ];
  execFileSync('ffmpeg', halve);
  await writeFile(path('scan.pdf'), pdf([1, 2, 3]));
  await copyFile(path('scan.pdf'), path('scan copy.pdf'));
  writeVideo(path('trip.webm'), [4, 5, 6]);
  await copyFile(path('trip.webm'), path('trip copy.webm'));
  await eventually(async () => assert.equal((await api.ids()).length, 14));

  await ui.open('/?collection=photos#/duplicates');
  await ui.click('#find');
  await ui.waitForText('#duplicates nav a', '2 Identical');
  await ui.waitForText('.card .file-metadata', '3 pages');
  await ui.checkView('duplicate-documents');
  await ui.press('k');
  await waitForCards(fixture, 'trip.webm Keep, trip copy.webm Duplicate');
  await ui.click('#hide-all');
  await ui.waitForText('#duplicates nav a', '2 Identical 2 hidden');
  const copies = (await api.ids()).filter((id) => id.includes('copy'));
  assert.deepEqual(await api.ids(HIDDEN), copies);

  await ui.click('#duplicates nav a', 'Same image');
  const card = await ui.waitForText('.card', 'cat-small.jpg');
  assert.match(card, /25.% of the pixels.*It is smaller, but may be the original/);
  await ui.click('.toolbar button', 'Compare');
  await ui.waitFor(() => {
    const images = [...document.querySelectorAll('#compare[open] image')];
    return images.length > 0 && images.every((image) => image.getAttribute('href')?.startsWith('blob:'));
  });
  await ui.checkView('duplicate-compare');
});
