// What the texts of a picture have of a query's words, and the lines that were read in it.
import { copy, el } from './ui.js';

/** @type {Record<string, string>} */
const CALLED = { id: 'name', ocr: 'text', page_text: 'text' };

/** "keywords: Felix"; empty for a hit whose texts do not match.
 * @param {Partial<Hit>} hit */
export const whatMatched = ({ matches = [] } = {}) => matches.map(({ attribute, words }) => `${CALLED[attribute] ?? attribute}: ${words.join(' ')}`).join(' · ');

/** Lays the lines over the picture that fits in `holder`: see `.spot`. A click copies one. Only the place of a whole line is known, so
 * a word is marked by its share of the letters.
 * @param {HTMLElement} holder @param {Rest.Line[]} lines @param {Hit | undefined} hit @param {number} shape */
export function showLines(holder, lines, hit, shape) {
  const matched = hit?.matches?.flatMap(({ words }) => words) ?? [];
  const spot = el('span', { className: 'spot lines' });
  spot.style.setProperty('--shape', `${shape}`);
  for (const { text, box } of lines) {
    const parts = text.split(/([\s/]+)/).map((part) => {
      const node = el(matched.includes(part) ? 'mark' : 'span');
      node.style.flexGrow = `${part.length}`;
      return node;
    });
    const line = el('i', { title: `Copy “${text}”`, onclick: () => copy(text) }, ...parts);
    for (const [name, value] of Object.entries(box)) line.style.setProperty(`--${name}`, `${value}`);
    spot.append(line);
  }
  holder.append(spot);
}
