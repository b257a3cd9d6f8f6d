// Tests that uploads lose no file and overwrite no image without saying so.
import assert from 'node:assert/strict';
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Api, browserTests, eventually, eventuallyEqual, pdf, photo, png } from './harness/index.js';

/** @import { Fixture } from './harness/index.js' */

const test = browserTests();
const UPLOAD = /^PUT \/v1\/collections\/[^/]+\/images\//;

/** @param {number} count */
const pngFiles = (count) =>
  Array.from({ length: count }, (_, i) => ({ name: `${i + 10}.png`, content: png(i + 10), type: 'image/png' }));

/**
 * Opens a collection that has the image `old.png`.
 * @param {Fixture} fixture
 */
async function openWithOneImage({ ui, api, collection }) {
  await api.create();
  await api.upsert([{ id: 'old.png', content: png(1), attributes: { tag: 'old' } }]);
  await ui.open(`/?collection=${collection}`);
  await ui.waitForText('#count', '1 image');
  await ui.locate('.hit');
}

/**
 * Writes files to a new folder, and returns its path.
 * @param {Fixture} fixture
 * @param {Record<string, Buffer | string>} files
 */
async function writeFolder({ server, collection }, files) {
  const folder = join(server.scratch, collection, 'trip');
  for (const [name, content] of Object.entries(files)) {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeFile(join(folder, name), content);
  }
  return folder;
}

/**
 * Opens the upload dialog, and chooses files in one of its pickers.
 * @param {Fixture} fixture
 * @param {'files' | 'folder'} picker
 * @param {string[]} paths
 */
async function choose({ ui }, picker, paths) {
  await ui.click('#upload');
  const input = await ui.page.waitForSelector(`input#upload-${picker}`);
  assert.ok(input);
  await (picker === 'folder' ? ui.chooseFolder(input, paths[0]) : input.uploadFile(...paths));
}

test('the first upload creates a collection, and its summary outlasts the reload of the view', async ({
  ui,
  server,
}) => {
  await ui.open();
  await ui.waitForText('#panel', 'No images yet');
  await ui.drop(pngFiles(5));
  await ui.waitForText('#count', '5 images');
  await ui.waitForText('#upload-notice', 'Uploaded 5 files.');
  assert.equal((await new Api(server, 'photos').ids()).length, 5);
});

test('a network cut during an upload loses no file', async (fixture) => {
  const { ui, api, proxy } = fixture;
  await openWithOneImage(fixture);
  const files = pngFiles(40);
  // Some files are stored without a response, and then nothing gets through.
  const lostResponses = proxy.inject('lose-response', UPLOAD, { after: 10, times: 3 });
  const cut = proxy.inject('cut', UPLOAD, { after: 10 });
  await ui.drop(files, '#drop-upload');

  await ui.waitForText('#upload-notice', /^Uploading: 10 of 40 files.*not responding.*Trying again/);
  await ui.checkView('upload-progress');
  await eventuallyEqual(() => lostResponses.count, 3);
  await ui.click('#to-duplicates');
  cut.end();

  assert.equal(await ui.waitForText('#upload-notice span', 'Uploaded'), 'Uploaded 40 files.');
  assert.deepEqual(await api.ids(), [...files.map(({ name }) => name), 'old.png']);
});

test('the summary names every failure, and stays until it is dismissed', async (fixture) => {
  const { ui, api } = fixture;
  await openWithOneImage(fixture);
  const badFiles = [
    { name: 'empty.jpg', content: Buffer.of(), reason: /is empty/ },
    { name: '<b>notes.txt', content: Buffer.from('notes'), reason: /not an image/ },
    { name: 'cut.jpg', content: photo('cat').subarray(0, 9000), reason: /damaged/ },
    { name: 'header.png', content: png(2).subarray(0, 20), reason: /\w+/ },
    { name: `${'x'.repeat(300)}.png`, content: png(3), reason: /256/ },
    { name: 'clip.mp4', content: Buffer.from('video'), type: 'video/mp4', reason: /omma index/ },
  ];
  const document = { name: 'scan.pdf', content: pdf([4, 5, 6]), type: 'application/pdf' };
  await ui.drop([...badFiles, document, ...pngFiles(2)], '#drop-upload');

  const summary = 'Uploaded 3 of 9 files. 6 failed. 1 has a note.';
  await ui.waitForText('#upload-notice', summary);
  await ui.click('#to-labels');
  await ui.click('#upload-notice button', 'Details');
  await ui.waitForText('#upload-summary', summary);
  const rows = await ui.texts('#upload-notes li');
  for (const [i, { name, reason }] of badFiles.entries()) {
    assert.ok(rows[i].startsWith(name), rows[i]);
    assert.match(rows[i].slice(name.length), reason);
  }
  assert.match(rows[6], /^scan.pdf Only the first of its 3 pages/);
  assert.deepEqual(await api.ids(), ['10.png', '11.png', 'old.png', 'scan.pdf']);
  await ui.checkView('upload-failures');

  await ui.press('Escape');
  await ui.click('#upload-notice button', 'Dismiss');
  await ui.waitUntilGone('#upload-notice');
});

test('a file never overwrites another image, and is not stored twice', async (fixture) => {
  const { ui, api } = fixture;
  await openWithOneImage(fixture);
  const [before] = await api.list();
  const folder = await writeFolder(fixture, {
    'a/old.png': png(2),
    'b/old.png': png(3),
    'c/old.png': png(1),
    'huge.png': Buffer.alloc(17 * 2 ** 20),
  });
  const paths = ['a/old.png', 'b/old.png', 'c/old.png', 'huge.png'].map((name) => join(folder, name));

  await choose(fixture, 'files', paths);
  await ui.waitForText('#upload-summary', 'Uploaded 2 of 4 files. 1 was there already. 1 failed. 2 have notes.');
  await ui.waitForText('#upload-notes li', 'Stored as old (3).png');
  await ui.waitForText('#upload-notes li', 'larger than 16 MiB');
  await ui.press('Escape');
  await ui.click('#upload-notice button', 'Dismiss');

  await choose(fixture, 'files', paths.slice(0, 3));
  await ui.waitForText('#upload-summary', 'Uploaded 0 of 3 files. 3 were there already.');
  assert.deepEqual(await api.ids(), ['old (2).png', 'old (3).png', 'old.png']);
  assert.deepEqual((await api.list()).at(-1), before);
});

test('the files of a folder keep their paths', async (fixture) => {
  const { ui, api } = fixture;
  await openWithOneImage(fixture);
  const files = { 'a/IMG_0001.png': png(2), 'b/IMG_0001.png': png(3), '.DS_Store': 'junk', '.cache/c.png': png(4) };
  await choose(fixture, 'folder', [await writeFolder(fixture, files)]);

  await ui.waitForText('#upload-summary', 'Uploaded 2 files.');
  assert.deepEqual(await api.ids(), ['old.png', 'trip/a/IMG_0001.png', 'trip/b/IMG_0001.png']);
  assert.deepEqual(await api.ids("folder = 'trip/b'"), ['trip/b/IMG_0001.png']);
});

test('stopped and failed files can be sent again', async (fixture) => {
  const { ui, api, proxy } = fixture;
  await openWithOneImage(fixture);
  const hang = proxy.inject('hang', UPLOAD, { after: 2 });
  await ui.drop(pngFiles(8), '#drop-upload');
  await ui.waitForText('#upload-notice', 'Uploading: 2 of 8 files.');
  await ui.click('#upload-notice button', 'Stop');
  await ui.waitForText('#upload-notice', 'Uploaded 2 of 8 files. 6 failed.');
  hang.end();

  await ui.click('#upload-notice button', 'Details');
  await eventually(async () => assert.equal((await ui.texts('#upload-notes .failed')).length, 6));
  await ui.doubleClick('#uploads button', 'Retry');
  await ui.waitForText('#upload-summary', /^Uploaded (?!.*failed)/);
  assert.equal((await api.ids()).length, 9);
});

test('a drop uploads only if the user has asked for it', async (fixture) => {
  const { ui, api, proxy } = fixture;
  await openWithOneImage(fixture);
  await ui.drop(pngFiles(1));
  await ui.waitFor(() => Boolean(document.querySelector('.query-image')));

  await ui.drop(pngFiles(2));
  await ui.waitForText('#confirm', 'Upload 2 files');
  await ui.click('#confirm button', 'Cancel');
  await ui.waitUntilGone('#confirm');
  assert.equal(proxy.count(UPLOAD), 0);

  await ui.drop(pngFiles(3));
  await ui.click('#confirm .primary');
  await eventuallyEqual(() => api.ids(), ['10.png', '11.png', '12.png', 'old.png']);
});

const testWithKeys = browserTests({
  keys: {
    reader: ['--roles=read', '--collections=*'],
    seller: ['--roles=read,write', '--collections=*', '--namespace=shop'],
  },
});

/**
 * @param {Fixture} fixture
 * @param {string} keyName
 */
async function signIn({ ui, collection, server }, keyName) {
  await ui.open(`/?collection=${collection}`);
  await ui.fill('#key-field', server.keys[keyName]);
  await ui.press('Enter');
  await ui.waitForText('#panel', 'No images');
}

testWithKeys('a key that may not write fails every file without sending them all', async (fixture) => {
  const { ui, api, proxy } = fixture;
  await api.create();
  await signIn(fixture, 'reader');
  await ui.drop(pngFiles(10));
  await ui.waitForText('#upload-notice', 'Uploaded 0 of 10 files. 10 failed.');
  await ui.click('#upload-notice button', 'Details');
  await ui.waitForText('#upload-notes li', '19.png Your API key has no permission');
  assert.ok(proxy.count(UPLOAD) < 10);
});

testWithKeys('a key with a namespace uploads into it', async (fixture) => {
  const { ui, api } = fixture;
  await api.create({ namespaced: true });
  await signIn(fixture, 'seller');
  await ui.drop(pngFiles(2));
  await ui.waitForText('#count', '2 images');
  await ui.click('#upload-notice button', 'Dismiss');

  await ui.drop([{ name: '11.png', content: png(2) }], '#drop-upload');
  await ui.waitForText('#upload-notice', 'Uploaded 1 file. 1 has a note.');
  assert.deepEqual(await api.ids(), ['shop/10.png', 'shop/11 (2).png', 'shop/11.png']);
});
