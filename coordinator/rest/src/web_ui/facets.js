// Suggests frequent attribute values below the filter field. A click adds the condition. During a search, the values
// and their counts are those of its results.
import { countValues, listImages, quoteAttribute, quoteString } from './api.js';
import { periodName, takenInFilter, toPeriods } from './dates.js';
import { sortableComputedAttributes } from './order.js';
import { hasQuery, usesRecommendations } from './query.js';
import { countResults } from './result_facets.js';
import { getImageDetails } from './thumbnails.js';
import { el, formatList, formatNumber, formatValue, nonNull } from './ui.js';

/**
 * @typedef {object} Facet
 * @property {string} name
 * @property {Rest.ValueCount[]} [values] The most frequent values in the collection.
 * @property {import('./result_facets.js').ResultCounts} [inResults] The counts among the results of the search.
 */
/**
 * @typedef {{ text: string, count?: number, condition: string }} Suggestion `count` is the number of matching images.
 */

/** The maximum number of suggestions per attribute. */
const MAX_SUGGESTIONS = 12;
/** The maximum number of values loaded per attribute. Autocomplete searches all of them. */
const MAX_LOADED_VALUES = 500;

/** The file metadata that is useful for filtering. `taken` is the capture time, and the last two are DICOM tags. */
const FILE_FACETS = ['taken', 'camera', 'folder', 'keywords', 'rating', 'modality', 'body_part'];
const MAX_YEAR_SUGGESTIONS = 3 * MAX_SUGGESTIONS;
const MAX_ATTRIBUTES_PER_REQUEST = 16;
const MAX_CUSTOM_ATTRIBUTES = 11;
const MAX_ATTRIBUTES_IN_HINT = 12;
const MAX_VISIBLE_FACETS = 7;
/** The smallest integer that is taken for a code instead of a quantity. The shortest barcodes have eight digits. */
const MIN_NUMERIC_CODE = 10_000_000;

/** @param {Rest.Value} value */
const getTimestamp = (value) => /** @type {{ time?: string }} */ (value).time;

/** @param {Rest.Value} value */
function filterLiteral(value) {
  if (typeof value === 'string') return quoteString(value, "'");
  // Without an exponent, the server would parse a large float as an integer with a slightly different value.
  if (typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER) return value.toExponential();
  return getTimestamp(value) ?? String(value);
}

/**
 * @param {string} filter
 * @param {string} condition
 */
const hasCondition = (filter, condition) => ` and ${filter} `.includes(` and ${condition} `);

/**
 * @param {string} filter
 * @param {string} condition
 */
const removeCondition = (filter, condition) =>
  ` and ${filter} `
    .replace(` and ${condition} `, () => ' ')
    .trim()
    .replace(/^and( |$)/, '');

/**
 * @param {string} filter
 * @param {string} condition
 */
function addCondition(filter, condition) {
  if (!filter) return condition;
  const needsParentheses = / or /i.test(filter);
  return needsParentheses ? `(${filter}) and ${condition}` : `${filter} and ${condition}`;
}

/**
 * Splits a filter into its conditions. An `and` inside quotes, parentheses or `between` is not a separator.
 * @param {string} filter
 */
function splitConditions(filter) {
  const parts = [...filter.matchAll(/((?:(['"`])(?:\\.|.)*?\2|\([^)]*\)|between \S+ and |(?! and ).)+)(?: and |$)/gi)];
  return parts.map(([, part]) => part);
}

/**
 * Removes all conditions on an attribute from a filter.
 * @param {string} filter
 * @param {string} name
 */
function removeAttribute(filter, name) {
  return splitConditions(filter)
    .filter((part) => !attributesInFilter(part).includes(name))
    .join(' and ');
}

/**
 * Whether no two images share a value, as with a SKU or a barcode. Quantities such as prices are not identifiers,
 * because their ranges are useful even then.
 * @param {Rest.ValueCount[]} values
 */
function isIdentifier(values) {
  /** @param {Rest.Value} value */
  const isCode = (value) => typeof value === 'string' || (Number.isInteger(value) && Number(value) >= MIN_NUMERIC_CODE);
  return values.length > 0 && values.every(({ value, image_count: count }) => count === 1 && isCode(value));
}

/**
 * Selects the custom attributes to load. If there are too many, identifiers are dropped first.
 * @param {string} collection
 * @param {string[]} names
 */
async function selectCustomAttributes(collection, names) {
  if (names.length <= MAX_CUSTOM_ATTRIBUTES) return names;

  const candidates = names.slice(0, MAX_ATTRIBUTES_PER_REQUEST);
  const counts = await countValues(collection, candidates, MAX_SUGGESTIONS).catch(() => undefined);
  const identifiers = candidates.filter((name) => isIdentifier(counts?.[name]?.values ?? []));
  const others = names.filter((name) => !identifiers.includes(name));
  return [...others, ...identifiers].slice(0, MAX_CUSTOM_ATTRIBUTES);
}

/**
 * Loads the most frequent values for each facet. The facets are the collection's computed fields, and the attributes
 * found on the sample images `ids`. A facet's counts ignore the filter's conditions on that facet, so that the user can
 * still select its other values.
 * @param {Rest.Collection} collection
 * @param {string[]} ids
 * @param {LoadedState} state
 * @returns {Promise<Facet[]>}
 */
async function loadFacets(collection, ids, state) {
  const { filter } = state;
  const details = await Promise.all(ids.map((id) => getImageDetails(collection.name, id)));
  const computedNames = collection.fields.flatMap(({ name, kind, attributes = [] }) =>
    kind === 'keywords' ? [name] : attributes.filter((item) => /\.(label|cluster)$/.test(item)),
  );
  const sampledNames = new Set(details.flatMap((item) => Object.keys(item.custom)));
  const customNames = await selectCustomAttributes(collection.name, [...sampledNames]);
  const metadataNames = FILE_FACETS.filter((name) => details.some(({ all }) => name in all));
  const names = [
    ...new Set([
      // List the capture time first, if the images have one.
      ...metadataNames.filter((name) => name === 'taken'),
      ...computedNames,
      ...customNames,
      ...metadataNames,
    ]),
  ].slice(0, MAX_ATTRIBUTES_PER_REQUEST);

  const filteredNames = attributesInFilter(filter);
  // Facets that are counted with the same filter share one request.
  const groups = Map.groupBy(names, (name) => (filteredNames.includes(name) ? removeAttribute(filter, name) : filter));
  const requests = [...groups].map(([baseFilter, attributes]) =>
    countFacets({ ...state, filter: baseFilter }, attributes),
  );
  const facets = (await Promise.all(requests)).flat();
  const allNames = new Set([...names, ...sortableComputedAttributes(collection)]);
  return [...allNames].map((name) => facets.find((facet) => facet.name === name) ?? { name });
}

/**
 * Counts the values of attributes in the filtered collection, and among the results if `state` is a search. Returns no
 * facets if a request fails.
 * @param {LoadedState} state
 * @param {string[]} names
 * @returns {Promise<Facet[]>}
 */
async function countFacets(state, names) {
  try {
    const [inCollection, inResults] = await Promise.all([
      countValues(nonNull(state.collection), names, MAX_LOADED_VALUES, state.filter),
      hasQuery(state) && !usesRecommendations(state) ? countResults(state, names) : undefined,
    ]);
    return names.map((name) => ({ name, values: inCollection[name]?.values, inResults: inResults?.get(name) }));
  } catch {
    return [];
  }
}

/**
 * Returns the attribute names in a filter, which are all words other than quoted values and keywords.
 * @param {string} filter
 */
function attributesInFilter(filter) {
  // First replace the multi-word operators, whose words would be mistaken for names. Then match quoted strings, names
  // in backticks, numbers and bare words.
  const parts = filter
    // A location `NAME` is stored as `NAME.latitude` and `NAME.longitude`. The latitude stands for both.
    .replace(/\s+within\s+\S+\s+\w+\s+of\b/gi, '.latitude')
    .replace(/\s+(has\s+words|(begins|starts)\s+with)\b/gi, ' = ')
    .matchAll(
      /'(?:\\.|[^'])*'|"(?:\\.|[^"])*"|`((?:\\.|[^`])*)`|[\d.+-][^\s(),=<>!"'`]*|([\p{L}_][\p{L}\p{N}_.:-]*)/gsu,
    );
  const names = [...parts].map(
    ([, quoted, word]) =>
      quoted?.replace(/\\(.)/gs, '$1') ?? (/^(and|or|not|in|id|between|exists|true|false)$/i.test(word) ? '' : word),
  );
  return [...new Set(names.filter(Boolean))];
}

/**
 * Returns a warning if the filter uses attributes that no image has, and an empty string otherwise.
 * @param {string} collection
 * @param {string} filter
 */
async function checkFilterAttributes(collection, filter) {
  const names = attributesInFilter(filter).slice(0, MAX_ATTRIBUTES_PER_REQUEST);
  const valueCounts = names.length ? await countValues(collection, names, 1) : {};
  const unknownNames = names.filter((name) => !valueCounts[name]?.values.length);
  if (!unknownNames.length) return '';

  const { images } = await listImages(collection, { page_size: 100 });
  const customNames = images.flatMap((image) => Object.keys(image.attributes ?? {}));
  const metadataNames = images.flatMap((image) => Object.keys(image.file_attributes ?? {}));
  const availableNames = [...new Set([...customNames, ...metadataNames])].slice(0, MAX_ATTRIBUTES_IN_HINT);

  const hint = availableNames.length
    ? `Available attributes: ${formatList(availableNames)}.`
    : 'The first 100 images have no attributes.';
  return `No image has the attribute ${formatList(unknownNames)}. ${hint}`;
}

/** Matches a partially typed name or value at the end of a filter. */
const PARTIAL_TERM = /(?:^|\s+and\s+)((?:\p{L}|\d{2,4}$)[^=<>'"`()]*)$/iu;

/**
 * Returns the term to autocomplete, if any. The upper bound of a `between` is not autocompleted.
 * @param {string} filter
 */
const getPartialTerm = (filter) =>
  filter
    .replace(/between \S+ and /gi, '= ')
    .match(PARTIAL_TERM)?.[1]
    .trim()
    .toLowerCase();

/**
 * Returns a comparator that sorts suggestions starting with `word` first.
 * @type {(word: string) => (a: { text: string }, b: { text: string }) => number}
 */
const prefixMatchesFirst =
  (word) =>
  ({ text: a }, { text: b }) =>
    Number(b.toLowerCase().startsWith(word)) - Number(a.toLowerCase().startsWith(word));

/**
 * Suggests years. Also suggests months if the filter selects a year, or if all images are from one year. If the user
 * has typed a `word`, suggests the years and months whose names contain it instead.
 * @param {Rest.ValueCount[]} values
 * @param {string} filter
 * @param {string} [word]
 * @returns {Suggestion[]}
 */
function suggestDates(values, filter, word) {
  const months = toPeriods(values, 'month');
  const years = [...Map.groupBy(months, ({ from }) => new Date(from).setUTCMonth(0))];

  /**
   * @param {number} from
   * @param {PeriodUnit} unit
   * @param {number} count
   */
  const suggestion = (from, unit, count) => ({
    text: periodName(from, unit),
    count,
    condition: takenInFilter(from, unit),
  });
  const yearSuggestions = years.map(([from, yearMonths]) =>
    suggestion(
      from,
      'year',
      yearMonths.reduce((sum, month) => sum + month.count, 0),
    ),
  );

  const monthSuggestions = months.toReversed().map((month) => suggestion(month.from, 'month', month.count));
  // If `word` is part of the attribute's name, the user is typing that name, so it does not narrow down the dates.
  if (word && !'taken'.includes(word)) {
    return [...yearSuggestions, ...monthSuggestions]
      .filter(({ text }) => text.toLowerCase().includes(word))
      .slice(0, MAX_SUGGESTIONS + 1);
  }

  const year = years.length === 1 ? yearSuggestions[0].text : /taken between (\d+)/.exec(filter)?.[1];
  return [
    ...yearSuggestions.slice(0, MAX_YEAR_SUGGESTIONS),
    ...monthSuggestions.filter(({ text }) => text.endsWith(` ${year}`)),
  ];
}

/**
 * Suggests a numeric range among `values`.
 * @param {string} name
 * @param {Rest.FacetRange} range
 * @param {Rest.ValueCount[]} values
 * @returns {Suggestion}
 */
function suggestRange(name, { at_least: from = -Infinity, less_than: end = Infinity, count }, values) {
  /** @type {(text: string, comparison: string) => Suggestion} */
  const suggestion = (text, comparison) => ({ text, count, condition: `${quoteAttribute(name)} ${comparison}` });
  if (from === -Infinity) return suggestion(`less than ${formatValue(end)}`, `< ${filterLiteral(end)}`);
  if (end === Infinity) return suggestion(`at least ${formatValue(from)}`, `>= ${filterLiteral(from)}`);

  // Two comparisons could match different members of a list, so use `between`, whose upper bound is inclusive.
  const to = Math.max(from, ...values.map(({ value }) => Number(value)).filter((number) => number < end));
  const text = from === to ? formatValue(from) : `${formatValue(from)} to ${formatValue(to)}`;
  return suggestion(text, `between ${filterLiteral(from)} and ${filterLiteral(to)}`);
}

/**
 * Adds the filter's conditions on an attribute that are not among its suggestions, so that a click can remove them. For
 * example, a selected range is no longer suggested after another condition has changed the boundaries.
 * @param {Suggestion[]} suggestions
 * @param {string} name
 * @param {string} filter
 * @returns {Suggestion[]}
 */
function addActiveConditions(suggestions, name, filter) {
  const prefix = `${quoteAttribute(name)} `;
  const missing = splitConditions(filter)
    .filter((condition) => condition.startsWith(prefix) && attributesInFilter(condition).length === 1)
    .filter((condition) => !suggestions.some((item) => item.condition === condition));
  return [...suggestions, ...missing.map((condition) => ({ text: condition.slice(prefix.length), condition }))];
}

/**
 * Suggests conditions for one attribute: the values that contain `word`, or else the most frequent values. For
 * timestamps, and for numbers with many distinct values, suggests ranges instead: those that were counted among the
 * results, or else below and above the median.
 * @param {Facet} facet
 * @param {string} filter
 * @param {string} [word]
 * @returns {Suggestion[]}
 */
function suggestConditions({ name, values: allValues = [], inResults }, filter, word) {
  const { values = allValues, ranges } = inResults ?? {};

  /**
   * @param {string} text
   * @param {string} operator
   * @param {Rest.Value} value
   * @param {number} [count]
   */
  const suggestion = (text, operator, value, count) => ({
    text,
    count,
    condition: `${quoteAttribute(name)} ${operator} ${filterLiteral(value)}`,
  });

  /** @param {Rest.ValueCount} valueCounts */
  const equalsSuggestion = ({ value, image_count: count }) => suggestion(formatValue(value), '=', value, count);
  const isTime = values.some(({ value }) => getTimestamp(value));
  if (name === 'taken' && isTime) return suggestDates(values, filter, word);
  if (word && !name.toLowerCase().includes(word)) {
    // Timestamps are grouped by month, so an equality condition on them would match nothing.
    return values
      .filter(({ value }) => !isTime && formatValue(value).toLowerCase().includes(word))
      .map(equalsSuggestion)
      .sort(prefixMatchesFirst(word))
      .slice(0, MAX_SUGGESTIONS);
  }

  const first = values[0]?.value;
  const hasNoAlternatives = values.length < 2 && !filter;
  const looksLikeIdentifier = isIdentifier(allValues) && !FILE_FACETS.includes(name);
  if (!values.length || hasNoAlternatives || looksLikeIdentifier) return [];

  if (name === 'year' && typeof first === 'number') {
    return values
      .toSorted((a, b) => Number(b.value) - Number(a.value))
      .slice(0, MAX_YEAR_SUGGESTIONS)
      .map(equalsSuggestion);
  }
  if (ranges) return ranges.filter(({ count }) => count).map((range) => suggestRange(name, range, values));
  if (typeof first === 'number' && values.length <= MAX_SUGGESTIONS) {
    return values.toSorted((a, b) => Number(a.value) - Number(b.value)).map(equalsSuggestion);
  }
  if (typeof first === 'string' || (values.length <= MAX_SUGGESTIONS && !getTimestamp(first))) {
    return values.slice(0, MAX_SUGGESTIONS).map(equalsSuggestion);
  }

  const sorted = values
    .map(({ value }) => value)
    .sort((a, b) => ((getTimestamp(a) ?? a) < (getTimestamp(b) ?? b) ? -1 : 1));
  const median = sorted[Math.floor(sorted.length / 2)];
  const belowLabel = getTimestamp(median) ? 'before' : 'less than';
  const aboveLabel = getTimestamp(median) ? 'since' : 'at least';
  return [
    suggestion(`${belowLabel} ${formatValue(median)}`, '<', median),
    suggestion(`${aboveLabel} ${formatValue(median)}`, '>=', median),
  ];
}

/**
 * Suggests the conditions that complete `word`. Values that no result has come last, without a count.
 * @param {Facet} facet
 * @param {string} filter
 * @param {string} word
 * @returns {Suggestion[]}
 */
function suggestCompletions(facet, filter, word) {
  const suggestions = suggestConditions(facet, filter, word);
  if (!facet.inResults || facet.inResults.ranges) return suggestions;

  const others = suggestConditions({ ...facet, inResults: undefined }, filter, word)
    .filter(({ condition }) => !suggestions.some((item) => item.condition === condition))
    .map(({ text, condition }) => ({ text, condition }));
  return [...suggestions, ...others];
}

/**
 * Renders the suggestion menu. A click calls `applyFilter` with the new filter, or `setCaption` with an attribute name.
 * @param {HTMLElement} container
 * @param {Facet[]} facets
 * @param {HTMLInputElement} field
 * @param {{ applyFilter(filter: string): void, setCaption(name: string): void, captionAttribute?: string }} options
 */
function showFacets(container, facets, field, { applyFilter, setCaption, captionAttribute }) {
  /** @type {[HTMLElement, string][]} */
  const buttons = [];
  const updatePressed = () => {
    for (const [button, condition] of buttons) {
      button.setAttribute('aria-pressed', `${hasCondition(field.value, condition)}`);
    }
  };

  /**
   * @param {string} name
   * @param {...Child} children
   */
  const row = (name, ...children) =>
    el('div', { role: 'group', 'aria-label': name }, el('span', {}, name), ...children);

  /** @param {string} [word] */
  const suggest = (word) =>
    facets
      .map((facet) => {
        // The field's default value is the filter that was last applied.
        const suggestions = word
          ? suggestCompletions(facet, field.value, word)
          : addActiveConditions(suggestConditions(facet, field.value), facet.name, field.defaultValue);
        return /** @type {const} */ ([facet.name, suggestions]);
      })
      .filter(([, suggestions]) => suggestions.length)
      .slice(0, MAX_VISIBLE_FACETS);

  const word = getPartialTerm(field.value);
  const completions = word ? suggest(word).sort(([, [a]], [, [b]]) => prefixMatchesFirst(word)(a, b)) : [];
  const visibleFacets = completions.length ? completions : suggest();
  container.classList.toggle('autocomplete', completions.length > 0);
  const rows = visibleFacets.map(([name, suggestions]) =>
    row(
      name,
      ...suggestions.map(({ text, count, condition }) => {
        const onclick = () => {
          const filter = completions.length ? field.value.replace(PARTIAL_TERM, '') : field.value;
          // A new period replaces the current one, even if that is not among the suggestions.
          const periods = name === 'taken' ? (filter.match(/taken between \S+ and \S+/g) ?? []) : [];
          const baseFilter = [...suggestions.map((item) => item.condition), ...periods].reduce(
            removeCondition,
            filter.trim(),
          );
          applyFilter(hasCondition(filter, condition) ? baseFilter : addCondition(baseFilter, condition));
          if (!completions.length) return updatePressed();
          field.focus();
          return showFacets(container, facets, field, { applyFilter, setCaption, captionAttribute });
        };

        const button = el('button', { ...(count && { 'data-count': formatNumber(count) }), onclick }, text);
        buttons.push([button, condition]);
        return button;
      }),
    ),
  );

  const captionButtons = facets.map(({ name }) =>
    el(
      'button',
      { 'aria-pressed': name === captionAttribute, onclick: () => setCaption(name === captionAttribute ? '' : name) },
      name,
    ),
  );

  if (captionButtons.length) rows.push(row('Show as caption', ...captionButtons));

  const hasMoreValues = facets.some(({ values = [] }) => values.length > MAX_SUGGESTIONS);
  const example = buttons.at(-1)?.[1] ?? "color = 'red' and price < 10";
  const hint = `${hasMoreValues ? 'Type to find other values, or' : 'Or'} enter a condition, such as ${example}.`;
  container.replaceChildren(...rows, el('p', {}, hint));
  updatePressed();
}

/** The entry point of this lazily loaded module. */
export const open = () => ({ loadFacets, checkFilterAttributes, showFacets });
