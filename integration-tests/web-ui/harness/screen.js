// Reads what the tiles and the viewer show, down to their pixels.

/** Colors that survive JPEG compression well enough to be told apart. */
export const COLORS = {
  red: [255, 0, 0],
  green: [0, 255, 0],
  blue: [0, 0, 255],
  yellow: [255, 255, 0],
  cyan: [0, 255, 255],
  magenta: [255, 0, 255],
};

/**
 * Returns "ID color" for each visible image that matches `selector`, with the color at its center. The color is `none`
 * while an image has not loaded.
 * @param {import('./ui.js').Ui} ui
 */
export const shownImages = (ui, selector = '#search .tile-button img') =>
  ui.page.evaluate(
    (selector, colors) => {
      const context = new OffscreenCanvas(1, 1).getContext('2d', { willReadFrequently: true });
      /** @param {HTMLImageElement} image */
      const colorOf = (image) => {
        if (!context || !image.complete || !image.naturalWidth) return 'none';
        context.drawImage(image, image.naturalWidth / 2, image.naturalHeight / 2, 1, 1, 0, 0, 1, 1);
        const { data } = context.getImageData(0, 0, 1, 1);
        return Object.entries(colors).find(([, rgb]) => rgb.every((value, i) => Math.abs(value - data[i]) < 60))?.[0];
      };
      return [.../** @type {NodeListOf<HTMLImageElement>} */ (document.querySelectorAll(selector))]
        .filter((image) => image.parentElement?.checkVisibility())
        .map((image) => `${image.alt} ${colorOf(image)}`);
    },
    selector,
    COLORS,
  );

/**
 * Tells the page that its window has the focus again. It then looks for changes at once, which saves a test the wait
 * for the next poll.
 * @param {import('./ui.js').Ui} ui
 */
export const returnToWindow = (ui) => ui.page.evaluate(() => dispatchEvent(new Event('focus')));
