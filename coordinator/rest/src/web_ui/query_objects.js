// Marks the detected objects in the query image. Clicking one crops the query to it.
import { fetchJson, imagePath, search } from './api.js';
import { cropToJpeg } from './crop.js';
import { el, nonNull } from './ui.js';

/** The maximum number of objects to mark. More labels would hide the image. */
const MAX_OBJECTS = 8;
/** Crops count as equal within this distance, because they are rounded in the URL. */
const CROP_TOLERANCE = 0.002;
/** The shorter side of an uploaded image, in pixels. Detectors need a higher resolution than embedding models. */
const DETECTION_SIZE = 960;

/**
 * Detection is slow, so its results are kept while the user refines a search. A state gets another image if the stored
 * one is replaced.
 * @type {WeakMap<QueryImage, { collection: string, objects: Promise<Rest.DetectedObject[]> }>}
 */
const cache = new WeakMap();

/**
 * Uses the stored objects of a stored image if it has any, and runs the detector otherwise.
 * @param {string} collection
 * @param {Query} query
 * @param {QueryImage} image
 */
async function detect(collection, { imageId }, image) {
  if (imageId !== undefined) {
    /** @type {Rest.Image} */
    const stored = await fetchJson(imagePath(collection, imageId));
    if (stored.objects?.length) return stored.objects;
  }
  const target =
    imageId === undefined ? { image: await cropToJpeg(image, null, DETECTION_SIZE) } : { image_id: imageId };
  const response = await search(collection, [target], { k: 1, models: [], objects: true });
  return response.objects ?? [];
}

/**
 * Resolves to the objects to mark in a state's query image.
 * @param {State} state
 */
export async function findObjects(state) {
  const query = nonNull(state.query);
  const collection = nonNull(state.collection);
  const image = nonNull(state.image);
  let entry = cache.get(image);
  if (entry?.collection !== collection) {
    entry = { collection, objects: detect(collection, query, image) };
    entry.objects.catch(() => cache.delete(image));
    cache.set(image, entry);
  }
  return (await entry.objects).slice(0, MAX_OBJECTS);
}

/**
 * @param {Crop} a
 * @param {Maybe<Crop>} b
 */
const isSameCrop = (a, b) =>
  Boolean(b && [a.x - b.x, a.y - b.y, a.w - b.w, a.h - b.h].every((offset) => Math.abs(offset) < CROP_TOLERANCE));

export class ObjectMarkers {
  /** @type {Map<HTMLElement, Crop>} */
  #crops = new Map();

  /**
   * @param {HTMLElement} container Has the size of the query image.
   * @param {Rest.DetectedObject[]} objects
   * @param {(crop: Crop | null) => void} onSelect Gets null if the selected object is clicked again.
   */
  constructor(container, objects, onSelect) {
    for (const { label, box } of objects) {
      const crop = { x: box.left, y: box.top, w: box.width, h: box.height };
      const button = el('button', { title: `Search for this ${label}` }, label);
      button.onclick = () => onSelect(button.ariaPressed === 'true' ? null : crop);
      // Keep the crop frame from starting a drag.
      button.onpointerdown = (event) => event.stopPropagation();

      const marker = el('div', { className: 'object' }, button);
      for (const [side, fraction] of Object.entries(box)) marker.style.setProperty(side, `${fraction * 100}%`);
      // If labels must overlap, the most confident one is on top.
      button.style.zIndex = `${objects.length - this.#crops.size}`;
      container.append(marker);
      this.#moveToFreeSpot(button, container.getBoundingClientRect());
      this.#crops.set(button, crop);
    }
  }

  /**
   * Highlights the object that the query is cropped to.
   * @param {Maybe<Crop>} currentCrop
   */
  showSelected(currentCrop) {
    for (const [button, crop] of this.#crops) button.ariaPressed = `${isSameCrop(crop, currentCrop)}`;
  }

  /**
   * Moves a label into the image, and up or down until it covers no earlier label.
   * @param {HTMLElement} button
   * @param {DOMRect} bounds
   */
  #moveToFreeSpot(button, bounds) {
    const { left, right, top, bottom, height } = button.getBoundingClientRect();
    const x = Math.max(bounds.left - left, Math.min(0, bounds.right - right));
    const y = Math.max(bounds.top - top, Math.min(0, bounds.bottom - bottom));
    const obstacles = [...this.#crops.keys()]
      .map((other) => other.getBoundingClientRect())
      .filter((other) => other.left < right + x && other.right > left + x);
    const isFree = (/** @type {number} */ offset) =>
      top + offset >= bounds.top &&
      bottom + offset <= bounds.bottom &&
      obstacles.every((other) => other.bottom <= top + offset || other.top >= bottom + offset);
    const offsets = [0, 1, -1, 2, -2, 3, -3].map((rows) => y + rows * (height + 2));
    button.style.transform = `translate(${x}px, ${offsets.find(isFree) ?? y}px)`;
  }
}
