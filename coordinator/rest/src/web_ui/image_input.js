// Accepts files by drag and drop, from the clipboard, or from the file picker, to search with them or to upload them.
import { $, loadUiModule, nonNull, showToast } from './ui.js';

/** @param {DragEvent} event */
const hasFiles = (event) => event.dataTransfer?.types.includes('Files');

/** Whether files can only be meant for an upload: there is nothing to search, or the upload dialog is open. */
const isUploadOnly = () => Boolean($('#search:not([hidden]) #panel.empty, #uploads[open]'));

/** @param {(uploads: typeof import('./upload.js').uploads) => void} use */
function withUploads(use) {
  /** @type {Promise<typeof import('./upload.js')>} */ (loadUiModule('upload')).then(
    ({ uploads }) => use(uploads),
    ({ message }) => showToast(message),
  );
}

/**
 * Returns the files and folders of a drop. They can only be read while its event is handled.
 * @param {DataTransfer} dataTransfer
 * @returns {DroppedItem[]}
 */
const droppedItems = ({ items }) =>
  [...items].flatMap((item) => {
    const entry = item.webkitGetAsEntry();
    return entry?.isDirectory ? entry : (item.getAsFile() ?? []);
  });

/**
 * Installs the event handlers.
 * @param {(file: File) => void} search
 */
export function initImageInput(search) {
  const overlay = $('#drop');
  const uploadZone = $('#drop-upload');
  // `dragenter` and `dragleave` fire for every nested element. The drag has left the page when this count is 0 again.
  let dragDepth = 0;
  const hideOverlay = () => {
    dragDepth = 0;
    overlay.hidden = true;
  };

  /** @param {DragEvent} event */
  const isOverUploadZone = ({ clientY }) => !overlay.hidden && clientY >= uploadZone.offsetTop;

  /**
   * @param {DroppedItem[]} items
   * @param {boolean} isUpload Whether the user has asked for an upload.
   */
  const accept = (items, isUpload = isUploadOnly()) => {
    if (!items.length) return;
    if (!isUpload && items.length === 1 && items[0] instanceof File) search(items[0]);
    else withUploads((uploads) => uploads.add(items, { asksFirst: !isUpload }));
  };

  addEventListener('dragenter', (event) => {
    if (!hasFiles(event)) return;
    dragDepth += 1;
    $('#drop-search').hidden = isUploadOnly();
    overlay.hidden = false;
    if (dragDepth === 1) overlay.showPopover?.();
  });

  addEventListener('dragleave', (event) => {
    if (hasFiles(event) && --dragDepth <= 0) hideOverlay();
  });

  addEventListener('dragover', (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    nonNull(event.dataTransfer).dropEffect = 'copy';
    overlay.classList.toggle('is-upload', isOverUploadZone(event));
  });

  addEventListener('drop', (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    accept(droppedItems(nonNull(event.dataTransfer)), isUploadOnly() || isOverUploadZone(event));
    hideOverlay();
  });

  addEventListener('paste', (event) => {
    const files = [...(event.clipboardData?.files ?? [])];
    if (files.length) event.preventDefault();
    accept(files);
  });

  const input = $('#file');
  input.addEventListener('change', () => {
    accept([...nonNull(input.files)]);
    // Clear the input, so that picking the same file again fires another `change` event.
    input.value = '';
  });

  $('#upload').addEventListener('click', () => withUploads((uploads) => uploads.open()));
}

export const openFilePicker = () => $('#file').click();
