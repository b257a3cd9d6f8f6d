// Suggests frequent attribute values below the filter field. A click adds the condition.
import { escaped, list, named, valuesOf } from './api.js';
import { periodName, periodsIn, takenIn } from './dates.js';
import { numbersOf } from './order.js';
import { details } from './thumbnails.js';
import { count, el, inWords, readable } from './ui.js';

/** @typedef {{ name: string, values?: Rest.ValueCount[] }} Facet */
/** @typedef {{ text: string, n?: number, condition: string }} Choice `n` pictures satisfy it. */

/** Most suggested values per attribute. */
const FEW = 12;
/** Most values per attribute that are loaded. Typing finds those that are not suggested. */
const MANY = 500;

/** The attributes of files that people choose by. */
const OF_FILE = ['taken', 'camera', 'folder', 'keywords', 'rating', 'modality', 'body_part'];

/** @param {Rest.Value} value */
const timeOf = (value) => /** @type {{ time?: string }} */ (value).time;

/** @param {Rest.Value} value */
function literal(value) {
  if (typeof value === 'string') return escaped(value, "'");
  // Written in full, a large floating-point number would be read as an integer of another value.
  if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER) return value.toExponential();
  return timeOf(value) ?? String(value);
}

/** @param {string} filter @param {string} condition */
const within = (filter, condition) => ` and ${filter} `.includes(` and ${condition} `);
/** @param {string} filter @param {string} condition */
const without = (filter, condition) => ` and ${filter} `.replace(` and ${condition} `, () => ' ').trim().replace(/^and( |$)/, '');
/** @param {string} filter @param {string} condition */
const withAlso = (filter, condition) => (filter ? `${/ or /i.test(filter) ? `(${filter})` : filter} and ${condition}` : condition);

/** A filter without its conditions on an attribute. Quotes, parentheses and `between` may have an `and` of their own.
 * @param {string} filter @param {string} name */
function apartFrom(filter, name) {
  const parts = [...filter.matchAll(/((?:(['"`])(?:\\.|.)*?\2|\([^)]*\)|between \S+ and |(?! and ).)+)(?: and |$)/gi)];
  return parts.map(([, part]) => part).filter((part) => !namesIn(part).includes(name)).join(' and ');
}

/** The attributes of these pictures and the fields of their collection, each with its most frequent values, if these could be counted.
 * Counts follow the filter, except for its conditions on the same attribute: its other values remain to be chosen.
 * @param {Rest.Collection} info @param {string[]} ids @param {string} filter @returns {Promise<Facet[]>} */
async function facetsOf(info, ids, filter) {
  const found = await Promise.all(ids.map((id) => details(info.name, id)));
  const tags = info.fields.flatMap(({ name, kind, attributes = [] }) => (kind === 'keywords' ? [name] : attributes.filter((one) => /\.(label|cluster)$/.test(one))));
  const own = [...new Set(found.flatMap((one) => Object.keys(one.own)))].slice(0, 11);
  const ofFile = OF_FILE.filter((name) => found.some(({ all }) => name in all));
  const names = [...new Set([...ofFile.filter((name) => name === 'taken'), ...tags, ...own, ...ofFile])].slice(0, 16);
  const used = namesIn(filter);
  const groups = Map.groupBy(names, (name) => (used.includes(name) ? apartFrom(filter, name) : filter));
  const counted = Object.assign({}, ...await Promise.all([...groups].map(([rest, some]) => valuesOf(info.name, some, MANY, rest).catch(() => ({})))));
  return [...new Set([...names, ...numbersOf(info)])].map((name) => ({ name, ...counted[name] }));
}

/** The names of attributes in a filter: words that are neither quoted values nor keywords.
 * @param {string} filter */
function namesIn(filter) {
  const parts = filter.replace(/\s+within\s+\S+\s+\w+\s+of\b/gi, '.latitude').replace(/\s+(has\s+words|(begins|starts)\s+with)\b/gi, ' = ').matchAll(/'(?:\\.|[^'])*'|"(?:\\.|[^"])*"|`((?:\\.|[^`])*)`|[\d.+-][^\s(),=<>!"'`]*|([\p{L}_][\p{L}\p{N}_.:-]*)/gsu);
  const names = [...parts].map(([, quoted, word]) => quoted?.replace(/\\(.)/gs, '$1') ?? (/^(and|or|not|in|id|between|exists|true|false)$/i.test(word) ? '' : word));
  return [...new Set(names.filter(Boolean))];
}

/** A message if the filter names attributes that no picture has; else empty.
 * @param {string} collection @param {string} filter */
async function misspelled(collection, filter) {
  const names = namesIn(filter).slice(0, 16);
  const counted = names.length ? await valuesOf(collection, names, 1) : {};
  const wrong = names.filter((name) => !counted[name]?.values.length);
  if (!wrong.length) return '';
  const { images } = await list(collection, { page_size: 100 });
  const there = [...new Set(/** @type {const} */ (['attributes', 'file_attributes']).flatMap((kind) => images.flatMap((image) => Object.keys(image[kind] ?? {}))))].slice(0, 12);
  return `No picture has an attribute ${inWords(wrong)}. ${there.length ? `There ${there.length === 1 ? 'is' : 'are'} ${inWords(there)}.` : 'The first 100 have no attributes.'}`;
}

/** The incomplete condition at the end of a filter: the beginning of a value or name. */
const TYPED = /(?:^|\s+and\s+)((?:\p{L}|\d{2,4}$)[^=<>'"`()]*)$/iu;
/** The end of a `between` is no such beginning.
 * @param {string} filter */
const typedIn = (filter) => filter.replace(/between \S+ and /gi, '= ').match(TYPED)?.[1].trim().toLowerCase();

/** Sorts texts that begin with the word first.
 * @type {(word: string) => (one: { text: string }, other: { text: string }) => number} */
const by = (word) => ({ text: one }, { text: other }) => Number(other.toLowerCase().startsWith(word)) - Number(one.toLowerCase().startsWith(word));

/** Years, and the months of the year that the filter has, or of the only one; or those whose names contain `word`.
 * @param {Rest.ValueCount[]} values @param {string} filter @param {string} [word] @returns {Choice[]} */
function dateChoices(values, filter, word) {
  const months = periodsIn(values, 'month');
  const years = [...Map.groupBy(months, ({ from }) => new Date(from).setUTCMonth(0))];
  /** @param {number} from @param {Unit} unit @param {number} n */
  const choice = (from, unit, n) => ({ text: periodName(from, unit), n, condition: takenIn(from, unit) });
  const ofYears = years.map(([from, some]) => choice(from, 'year', some.reduce((sum, month) => sum + month.count, 0)));
  const ofMonths = months.toReversed().map((month) => choice(month.from, 'month', month.count));
  if (word && !'taken'.includes(word)) return [...ofYears, ...ofMonths].filter(({ text }) => text.toLowerCase().includes(word)).slice(0, FEW + 1);
  const year = years.length === 1 ? ofYears[0].text : /taken between (\d+)/.exec(filter)?.[1];
  return [...ofYears.slice(0, 3 * FEW), ...ofMonths.filter(({ text }) => text.endsWith(` ${year}`))];
}

/** Suggested conditions: values that contain `word`; else a few frequent values, or both sides of the median of many numbers or times.
 * @param {Facet} facet @param {string} filter @param {string} [word] @returns {Choice[]} */
function choices({ name, values = [] }, filter, word) {
  /** @param {string} text @param {string} sign @param {Rest.Value} value @param {number} [n] */
  const ask = (text, sign, value, n) => ({ text, n, condition: `${named(name)} ${sign} ${literal(value)}` });
  /** @param {Rest.ValueCount} counted */
  const equal = ({ value, image_count: n }) => ask(readable(value), '=', value, n);
  const isTime = values.some(({ value }) => timeOf(value));
  if (name === 'taken' && isTime) return dateChoices(values, filter, word);
  if (word && !name.toLowerCase().includes(word)) {
    // Times are counted by months, so no picture has just that value.
    return values.filter(({ value }) => !isTime && readable(value).toLowerCase().includes(word)).map(equal).sort(by(word)).slice(0, FEW);
  }
  const { value: first, image_count: most } = values[0] ?? {};
  if (!values.length || (values.length < 2 && !filter) || (most === 1 && typeof first === 'string' && !OF_FILE.includes(name))) return [];
  if (name === 'year' && typeof first === 'number') return values.toSorted((a, b) => Number(b.value) - Number(a.value)).slice(0, 3 * FEW).map(equal);
  if (typeof first === 'string' || (values.length <= FEW && !timeOf(first))) {
    return values.slice(0, FEW).map(equal);
  }
  const sorted = values.map(({ value }) => value).sort((a, b) => ((timeOf(a) ?? a) < (timeOf(b) ?? b) ? -1 : 1));
  const middle = sorted[sorted.length >> 1];
  const [less, more] = timeOf(middle) ? ['before', 'since'] : ['less than', 'at least'];
  return [ask(`${less} ${readable(middle)}`, '<', middle), ask(`${more} ${readable(middle)}`, '>=', middle)];
}

/** Shows the suggestions in `place`. A click calls `write(filter)` with the new filter, or `caption(name)` to show an attribute.
 * @param {HTMLElement} place @param {Facet[]} facets @param {HTMLInputElement} field
 * @param {{ write(filter: string): void, caption(name: string): void, captioned?: string }} options */
function showFacets(place, facets, field, { write, caption, captioned }) {
  /** @type {[HTMLElement, string][]} */
  const buttons = [];
  const press = () => {
    for (const [button, condition] of buttons) button.setAttribute('aria-pressed', `${within(field.value, condition)}`);
  };
  /** @param {string} name @param {...Child} children */
  const row = (name, ...children) => el('div', { role: 'group', 'aria-label': name }, el('span', {}, name), ...children);
  /** @param {string} [word] */
  const offer = (word) => facets.map((facet) => /** @type {const} */ ([facet.name, choices(facet, field.value, word)])).filter(([, all]) => all.length).slice(0, 7);
  const word = typedIn(field.value);
  const fitting = word ? offer(word).sort(([, [one]], [, [other]]) => by(word)(one, other)) : [];
  const offered = fitting.length ? fitting : offer();
  place.classList.toggle('typed', fitting.length > 0);
  const rows = offered.map(([name, all]) => row(name, ...all.map(({ text, n, condition }) => {
    const onclick = () => {
      const whole = fitting.length ? field.value.replace(TYPED, '') : field.value;
      // One period takes the place of another, also of one that is not offered now.
      const periods = name === 'taken' ? whole.match(/taken between \S+ and \S+/g) ?? [] : [];
      const rest = [...all.map((one) => one.condition), ...periods].reduce(without, whole.trim());
      write(within(whole, condition) ? rest : withAlso(rest, condition));
      if (!fitting.length) return press();
      field.focus();
      return showFacets(place, facets, field, { write, caption, captioned });
    };
    const button = el('button', { ...(n && { 'data-count': count(n) }), onclick }, text);
    buttons.push([button, condition]);
    return button;
  })));
  const under = facets.map(({ name }) => el('button', { 'aria-pressed': name === captioned, onclick: () => caption(name === captioned ? '' : name) }, name));
  place.replaceChildren(...rows, ...(under.length ? [row('Show under each picture', ...under)] : []), el('p', {}, `${facets.some(({ values = [] }) => values.length > FEW) ? 'Type to find other values, or' : 'Or'} write a condition, such as ${buttons.at(-1)?.[1] ?? "color = 'red' and price < 10"}.`));
  press();
}

export const open = () => ({ facetsOf, misspelled, showFacets });
