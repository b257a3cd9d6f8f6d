// Accepts image files by drag and drop, from the clipboard, or from the file picker.
import { $, nonNull } from './ui.js';

/** @param {DragEvent} event */
const hasFiles = (event) => event.dataTransfer?.types.includes('Files');

/**
 * Installs the event handlers. `onFiles` is always called with at least one file.
 * @param {(files: File[]) => void} onFiles
 */
export function initImageInput(onFiles) {
  const overlay = $('#drop');
  // `dragenter` and `dragleave` fire for every nested element. The drag has left the page when this count is 0 again.
  let dragDepth = 0;
  const hideOverlay = () => {
    dragDepth = 0;
    overlay.hidden = true;
  };

  addEventListener('dragenter', (event) => {
    if (!hasFiles(event)) return;
    dragDepth += 1;
    $('p', overlay).textContent = $('#panel').classList.contains('empty') ? 'Drop to upload' : 'Drop to search';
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
  });

  addEventListener('drop', (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    hideOverlay();
    if (nonNull(event.dataTransfer).files.length) onFiles([...nonNull(event.dataTransfer).files]);
  });

  addEventListener('paste', (event) => {
    const files = [...(event.clipboardData?.files ?? [])];
    if (!files.length) return;
    event.preventDefault();
    onFiles(files);
  });

  const input = $('#file');
  input.addEventListener('change', () => {
    const files = [...nonNull(input.files)];
    // Clear the input, so that picking the same file again fires another `change` event.
    input.value = '';
    if (files.length) onFiles(files);
  });
}

export const openFilePicker = () => $('#file').click();
