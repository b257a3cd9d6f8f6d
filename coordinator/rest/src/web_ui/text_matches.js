// Displays keyword matches and the text that OCR found in an image.
import { copyToClipboard, el } from './ui.js';

/**
 * The labels to show instead of these attribute names.
 * @type {Record<string, string>}
 */
const DISPLAY_NAMES = { id: 'name', ocr: 'text', page_text: 'text' };

/**
 * Lists the query words that matched each attribute of a hit, such as "title: Felix". Returns an empty string if there
 * are no matches.
 * @param {Partial<Hit>} hit
 */
export const describeKeywordMatches = ({ matches = [] } = {}) =>
  matches
    .map(({ attribute, words, kind }) => {
      const note = kind === 'typo' ? ' (similar spelling)' : '';
      return `${DISPLAY_NAMES[attribute] ?? attribute}: ${words.join(' ')}${note}`;
    })
    .join(' · ');

/**
 * Overlays OCR lines on the image in `container`. Clicking a line copies it. Only whole lines have boxes, so a word's
 * position is estimated from character counts.
 * @param {HTMLElement} container
 * @param {Rest.Line[]} lines
 * @param {Hit | undefined} hit
 * @param {number} aspectRatio
 */
export function showOcrLines(container, lines, hit, aspectRatio) {
  const matchedWords = hit?.matches?.flatMap(({ words }) => words) ?? [];
  const overlay = el('span', { className: 'box-overlay lines' });
  overlay.style.setProperty('--aspect-ratio', `${aspectRatio}`);
  for (const { text, box } of lines) {
    const parts = text.split(/([\s/]+)/).map((part) => {
      const node = el(matchedWords.includes(part) ? 'mark' : 'span');
      node.style.flexGrow = `${part.length}`;
      return node;
    });
    const line = el('i', { title: `Copy “${text}”`, onclick: () => copyToClipboard(text) }, ...parts);
    for (const [name, value] of Object.entries(box)) line.style.setProperty(`--${name}`, `${value}`);
    overlay.append(line);
  }
  container.append(overlay);
}
