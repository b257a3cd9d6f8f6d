// Drives the web UI in a browser tab, with real mouse and keyboard input.
import assert from 'node:assert/strict';
import { mkdir, readdir, readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, relative } from 'node:path';
import axe from 'axe-core';
import puppeteer from 'puppeteer-core';
import { eventually } from './wait.js';

const IS_FIREFOX = process.env.OMMA_BROWSER === 'firefox';

export const VIEWPORTS = {
  wide: { width: 1280, height: 900 },
  portrait: { width: 390, height: 844 },
  landscape: { width: 844, height: 390 },
};

/** Starts the browser that `check` has chosen. Firefox needs no driver, because it speaks WebDriver BiDi. */
export const launchBrowser = () =>
  puppeteer.launch({
    browser: IS_FIREFOX ? 'firefox' : 'chrome',
    executablePath: process.env.OMMA_BROWSER_PATH,
    // Chromium's sandbox does not work as root or in most containers.
    args: IS_FIREFOX ? [] : ['--no-sandbox', '--disable-gpu'],
    // Firefox refuses to run as root with another user's home folder, as under `sudo --preserve-env`.
    env: IS_FIREFOX ? { PATH: process.env.PATH, HOME: tmpdir() } : process.env,
    defaultViewport: VIEWPORTS.wide,
    timeout: 120_000,
  });

export class Ui {
  /**
   * The exceptions that the page has not caught.
   * @type {unknown[]}
   */
  errors = [];
  #origin;

  /**
   * @param {import('puppeteer-core').Page} page
   * @param {string} origin
   */
  constructor(page, origin) {
    this.page = page;
    this.#origin = origin;
    page.on('pageerror', (error) => {
      // Firefox logs a response that is cut off like an uncaught exception, although the page handles the failure.
      if (!String(error).includes('Failed to read data from the ReadableStream')) this.errors.push(error);
    });
  }

  /** Loads a path such as `/?collection=a#/map`. If only the fragment changes, the page is not loaded again. */
  async open(path = '/') {
    await this.page.goto(this.#origin + path, { timeout: 120_000 });
  }

  /**
   * Waits until a function returns a truthy value in the page, and returns that value.
   * @template {unknown[]} Args
   * @template T
   * @param {(...args: Args) => T} condition
   * @param {Args} args
   * @returns {Promise<NonNullable<Awaited<T>>>}
   */
  waitFor(condition, ...args) {
    return eventually(async () => {
      const value = await this.page.evaluate(/** @type {(...args: any[]) => any} */ (condition), ...args);
      assert.ok(value, `still false: ${condition}`);
      return value;
    });
  }

  /**
   * Returns the text of each visible element that matches `selector`, with collapsed white space.
   * @param {string} selector
   */
  texts(selector) {
    return this.page.evaluate(
      (selector) =>
        [.../** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll(selector))]
          .filter((node) => node.checkVisibility())
          // biome-ignore lint/performance/useDomNodeTextContent: Tests check what the user sees.
          .map((node) => node.innerText.replace(/\s+/g, ' ').trim()),
      selector,
    );
  }

  /**
   * Waits until a visible element that matches `selector` contains `expected`, and returns its text.
   * @param {string} selector
   * @param {string | RegExp} expected
   */
  waitForText(selector, expected) {
    return eventually(async () => {
      const texts = await this.texts(selector);
      const found = texts.find((text) =>
        typeof expected === 'string' ? text.includes(expected) : expected.test(text),
      );
      assert.ok(found !== undefined, `${selector} does not show ${expected}, but ${JSON.stringify(texts)}`);
      return found;
    });
  }

  /**
   * Waits until no visible element matches `selector`.
   * @param {string} selector
   */
  waitUntilGone(selector) {
    return eventually(async () => assert.deepEqual(await this.texts(selector), [], `${selector} is still visible`));
  }

  /**
   * Waits for a visible, enabled and uncovered element, scrolls to it, and returns its center.
   * @param {string} selector
   * @param {string} text A part of the element's text or `aria-label`.
   */
  locate(selector, text = '') {
    return eventually(async () => {
      const center = await this.page.evaluate(
        (selector, text) => {
          const node = [...document.querySelectorAll(selector)].find(
            (node) =>
              node.checkVisibility() &&
              !node.matches(':disabled, [aria-disabled=true]') &&
              `${node.textContent} ${node.ariaLabel ?? ''}`.includes(text),
          );
          if (!node) return null;

          for (const block of /** @type {const} */ (['nearest', 'center'])) {
            node.scrollIntoView({ block, inline: 'nearest', behavior: 'instant' });
            const { left, top, width, height } = node.getBoundingClientRect();
            const center = { x: left + width / 2, y: top + height / 2 };
            if (node.contains(document.elementFromPoint(center.x, center.y))) return center;
          }
          return null;
        },
        selector,
        text,
      );
      assert.ok(center, `cannot click ${selector} "${text}": it is missing, hidden, disabled or covered`);
      return center;
    });
  }

  /**
   * Clicks the element that `locate` finds.
   * @param {string} selector
   */
  async click(selector, text = '') {
    const { x, y } = await this.locate(selector, text);
    // Without a move, Firefox would take two quick clicks for a double click.
    await this.page.mouse.move(x + 1, y);
    await this.page.mouse.click(x, y);
  }

  /**
   * Double-clicks the element that `locate` finds. `between` runs between the clicks, to let the page react.
   * @param {string} selector
   * @param {() => unknown} [between]
   */
  async doubleClick(selector, text = '', between = undefined) {
    const { x, y } = await this.locate(selector, text);
    const { mouse } = this.page;
    await mouse.move(x + 1, y);
    await mouse.click(x, y, { count: between ? 1 : 2 });
    if (!between) return;

    await between();
    if (IS_FIREFOX) {
      // Firefox counts clicks by their timing, which a test cannot control.
      const options = { detail: 2, clientX: x, clientY: y, bubbles: true, cancelable: true };
      await this.page.evaluate((options) => {
        document.elementFromPoint(options.clientX, options.clientY)?.dispatchEvent(new MouseEvent('click', options));
      }, options);
    } else {
      const second = /** @type {import('puppeteer-core').MouseOptions} */ ({ clickCount: 2 });
      await mouse.down(second);
      await mouse.up(second);
    }
  }

  /**
   * Chooses a folder in a file input.
   * @param {import('puppeteer-core').ElementHandle<HTMLInputElement>} input
   * @param {string} folder
   */
  async chooseFolder(input, folder) {
    if (!IS_FIREFOX) return input.uploadFile(folder);

    // WebDriver cannot choose a folder, so give the input the files that the browser would.
    const files = [];
    for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
      const path = join(entry.parentPath, entry.name);
      if (!entry.isFile()) continue;
      files.push({ name: entry.name, path: relative(dirname(folder), path), bytes: [...(await readFile(path))] });
    }
    return input.evaluate((input, files) => {
      const value = files.map(({ name, path, bytes }) =>
        Object.defineProperty(new File([Uint8Array.from(bytes)], name), 'webkitRelativePath', { value: path }),
      );
      Object.defineProperty(input, 'files', { value }).dispatchEvent(new Event('change'));
    }, files);
  }

  /**
   * Replaces the text of an input by typing.
   * @param {string} selector
   * @param {string} text
   */
  async fill(selector, text) {
    await this.click(selector);
    await this.page.evaluate(() => /** @type {HTMLInputElement} */ (document.activeElement).select());
    await this.press('Backspace');
    await this.page.keyboard.type(text);
  }

  /** @param {import('puppeteer-core').KeyInput} key */
  press(key) {
    return this.page.keyboard.press(key);
  }

  /**
   * Drags files onto the page, and drops them at the top left of the element that matches `selector`.
   * @param {{ name: string, content: Buffer, type?: string }[]} files
   */
  drop(files, selector = 'body') {
    return this.page.evaluate(
      (files, selector) => {
        const dataTransfer = new DataTransfer();
        for (const { name, type, base64 } of files) {
          const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
          dataTransfer.items.add(new File([bytes], name, { type }));
        }
        for (const name of ['dragenter', 'dragover', 'drop']) {
          const { x: clientX = 0, y = 0 } = document.querySelector(selector)?.getBoundingClientRect() ?? {};
          const options = { dataTransfer, clientX, clientY: y + 1, bubbles: true, cancelable: true };
          document.body.dispatchEvent(new DragEvent(name, options));
        }
      },
      files.map(({ name, type, content }) => ({ name, type, base64: content.toString('base64') })),
      selector,
    );
  }

  /** @param {keyof typeof VIEWPORTS} name */
  async resize(name) {
    await this.page.setViewport(VIEWPORTS[name]);
    await this.page.evaluate(() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done))));
  }

  /**
   * Fails if axe-core finds a serious violation in the current view. Chromium checks both color schemes. With
   * `OMMA_SCREENSHOTS`, also saves the view in every viewport.
   * @param {string} name
   */
  async checkView(name) {
    await this.page.evaluate(`${axe.source}; true`);
    for (const scheme of IS_FIREFOX ? ['light'] : ['dark', 'light']) {
      if (!IS_FIREFOX) await this.page.emulateMediaFeatures([{ name: 'prefers-color-scheme', value: scheme }]);
      assert.deepEqual(await this.page.evaluate(findViolations), [], `${name}, ${scheme}`);
    }

    if (!process.env.OMMA_SCREENSHOTS) return;
    const previous = this.page.viewport();
    for (const viewport of /** @type {const} */ (['wide', 'portrait', 'landscape'])) {
      await this.resize(viewport);
      await this.screenshot(`${name}-${viewport}`);
    }
    await this.page.setViewport(previous);
  }

  /**
   * Saves a screenshot if `OMMA_SCREENSHOTS` names a folder.
   * @param {string} name
   */
  async screenshot(name) {
    const folder = process.env.OMMA_SCREENSHOTS;
    if (!folder) return;
    await mkdir(folder, { recursive: true });
    await this.page.screenshot({ path: `${join(folder, name.replace(/\W+/g, '-'))}.png` });
  }
}

/** Runs in the page, and describes each serious violation. */
async function findViolations() {
  // A color in the middle of a transition may lack contrast.
  for (const animation of document.getAnimations()) {
    if (animation.effect?.getComputedTiming().endTime !== Infinity) animation.finish();
  }
  // Preloading copies imported style sheets into the page, which the content security policy forbids.
  const { violations } = await axe.run({ resultTypes: ['violations'], preload: false });
  return violations
    .filter(({ impact }) => impact === 'serious' || impact === 'critical')
    .flatMap(({ id, nodes }) => nodes.map(({ target, failureSummary }) => `${id}: ${target}: ${failureSummary}`));
}
