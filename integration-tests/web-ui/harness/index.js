// The entry point of the browser tests.
import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { Api } from './api.js';
import { FaultProxy } from './proxy.js';
import { Server } from './server.js';
import { launchBrowser, Ui } from './ui.js';

export { pdf, photo, png, seededRandom, writeVideo } from './files.js';
export { eventually, eventuallyEqual } from './wait.js';
export { Api };

/**
 * @typedef {object} Fixture
 * @property {Ui} ui A new tab, with its own origin and therefore its own storage.
 * @property {Api} api A client for `collection`.
 * @property {string} collection A name that no other test uses. The collection does not exist yet.
 * @property {FaultProxy} proxy
 * @property {Server} server
 */

/** @type {ReturnType<typeof launchBrowser> | undefined} */
let sharedBrowser;
let testCount = 0;

after(async () => (await sharedBrowser)?.close());

/**
 * Returns a function that declares browser tests. They share a server, which starts with the first of them. A test
 * also fails if the page throws an exception.
 * @param {import('./server.js').ServerOptions} [options]
 * @returns {(name: string, body: (fixture: Fixture) => Promise<void>) => void}
 */
export function browserTests(options) {
  /** @type {Promise<Server> | undefined} */
  let sharedServer;
  after(async () => (await sharedServer)?.stop());

  return (name, body) =>
    test(name, async () => {
      sharedBrowser ??= launchBrowser();
      sharedServer ??= new Server().start(options);
      const [browser, server] = await Promise.all([sharedBrowser, sharedServer]);
      const proxy = await new FaultProxy(server).start();
      const ui = new Ui(await browser.newPage(), proxy.url);
      const collection = `test-${++testCount}`;

      try {
        await body({ ui, api: new Api(server, collection), collection, proxy, server });
        assert.deepEqual(ui.errors, [], 'the page has thrown exceptions');
      } catch (error) {
        await ui.screenshot(`failed-${name}`);
        for (const exception of ui.errors) console.error(exception);
        throw error;
      } finally {
        server.thaw();
        await ui.page.close();
        proxy.stop();
      }
    });
}
