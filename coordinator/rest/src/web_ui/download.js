// Saves files to the user's device. They are fetched first, because a link cannot send the API key.
import { fetchFile, imagePath } from './api.js';
import { el, showToast } from './ui.js';

const OBJECT_URL_LIFETIME_MS = 60000;

/**
 * @param {Blob} blob
 * @param {string} name
 */
export function saveFile(blob, name) {
  const href = URL.createObjectURL(blob);
  el('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), OBJECT_URL_LIFETIME_MS);
}

/**
 * Saves an image's original file under the name that the server gives it.
 * @param {string} collection
 * @param {string} id
 */
export async function downloadOriginal(collection, id) {
  const { blob, headers } = await fetchFile(imagePath(collection, id, '/download'));
  const [, encodedName] = headers.get('content-disposition')?.split("filename*=UTF-8''") ?? [];
  saveFile(blob, encodedName ? decodeURIComponent(encodedName) : id);
}

/**
 * Saves an image's thumbnail, under a name that cannot be mistaken for the original's.
 * @param {string} collection
 * @param {string} id
 */
export async function downloadThumbnail(collection, id) {
  const { blob } = await fetchFile(imagePath(collection, id, '/thumbnail'));
  const stem = id.slice(id.lastIndexOf('/') + 1).replace(/\.[a-z]\w*$/i, '');
  saveFile(blob, `${stem}-thumbnail.jpg`);
}

/**
 * Makes `button` run `download`. The button ignores clicks while a download is in progress.
 * @param {HTMLElement} button
 * @param {string} label
 * @param {() => Promise<void>} download
 */
export function bindDownloadButton(button, label, download) {
  button.textContent = label;
  button.onclick = async () => {
    if (button.ariaDisabled) return;
    button.ariaDisabled = 'true';
    await download().catch(({ message }) => showToast(message));
    button.ariaDisabled = null;
  };
}
