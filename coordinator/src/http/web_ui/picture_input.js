// Accepts pictures: dropped, pasted or chosen.
import { $, sure } from './ui.js';

/** @param {DragEvent} event */
const carriesFile = (event) => event.dataTransfer?.types.includes('Files');

/** Calls `take(files)` with at least one file.
 * @param {(files: File[]) => void} take */
export function takePictures(take) {
  const target = $('#drop');
  let inside = 0;
  const leave = () => {
    inside = 0;
    target.hidden = true;
  };
  addEventListener('dragenter', (event) => {
    if (!carriesFile(event)) return;
    inside += 1;
    $('p', target).textContent = $('#panel').classList.contains('empty') ? 'Let go to add' : 'Let go to search';
    target.hidden = false;
    if (inside === 1) target.showPopover?.();
  });
  addEventListener('dragleave', (event) => {
    if (carriesFile(event) && --inside <= 0) leave();
  });
  addEventListener('dragover', (event) => {
    if (!carriesFile(event)) return;
    event.preventDefault();
    sure(event.dataTransfer).dropEffect = 'copy';
  });
  addEventListener('drop', (event) => {
    if (!carriesFile(event)) return;
    event.preventDefault();
    leave();
    if (sure(event.dataTransfer).files.length) take([...sure(event.dataTransfer).files]);
  });
  addEventListener('paste', (event) => {
    const files = [...(event.clipboardData?.files ?? [])];
    if (!files.length) return;
    event.preventDefault();
    take(files);
  });
  const field = $('#file');
  field.addEventListener('change', () => {
    const files = [...sure(field.files)];
    field.value = '';
    if (files.length) take(files);
  });
}

export const choosePicture = () => $('#file').click();
