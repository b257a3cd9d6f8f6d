// Suggests frequent attribute values below the filter field. A click adds the condition. During a search, the values
// and their counts are those of its results.
import { quoteAttribute, quoteString } from './api.js';
import { catalog } from './catalog.js';
import { periodName, takenInFilter, toPeriods } from './dates.js';
import { FILE_FACETS, isOffered, loadFacetCounts } from './facet_counts.js';
import { attributesInFilter, isSameCondition, splitConditions } from './filter_text.js';
import { el, formatNumber, formatValue } from './ui.js';

/** @typedef {import('./facet_counts.js').Facet} Facet */
/**
 * @typedef {{ text: string, count?: number, condition: string }} Suggestion `count` is the number of matching images.
 */

/** The maximum number of suggestions per attribute. */
const MAX_SUGGESTIONS = 12;
const MAX_YEAR_SUGGESTIONS = 3 * MAX_SUGGESTIONS;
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
const hasCondition = (filter, condition) => splitConditions(filter).some((item) => isSameCondition(item, condition));

/**
 * Whether there are many values and no two images share one, as with a SKU or a barcode. Quantities such as prices are
 * not identifiers, because their ranges are useful even then.
 * @param {Rest.ValueCount[]} values
 */
function isIdentifier(values) {
  /** @param {Rest.Value} value */
  const isCode = (value) => typeof value === 'string' || (Number.isInteger(value) && Number(value) >= MIN_NUMERIC_CODE);
  return (
    values.length > MAX_SUGGESTIONS && values.every(({ value, image_count: count }) => count === 1 && isCode(value))
  );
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
    .filter((condition) => attributesInFilter(condition).join() === name)
    .filter((condition) => !suggestions.some((item) => isSameCondition(item.condition, condition)))
    .map((condition) => ({
      text: condition.startsWith(prefix) ? condition.slice(prefix.length) : condition,
      condition,
    }));
  return [...suggestions, ...missing];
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
function suggestConditions({ name, origin, count: imageCount, values: allValues = [], inResults }, filter, word) {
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
  // A folder or a camera that all images share tells none apart.
  const isShared = values.length === 1 && imageCount === catalog.info?.image_count;
  const hasNoAlternatives = origin === 'file' && isShared && !filter;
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
 * Returns `filter` with `condition` added or removed. An added one replaces the attribute's other suggestions.
 * @param {string} filter
 * @param {string} condition
 * @param {Suggestion[]} suggestions
 */
function toggleCondition(filter, condition, suggestions) {
  const isActive = hasCondition(filter, condition);
  /** @param {string} item */
  const isPeriod = (item) => item.startsWith('taken between ');
  /** @param {string} item */
  const isReplaced = (item) =>
    suggestions.some((other) => isSameCondition(other.condition, item)) || (isPeriod(condition) && isPeriod(item));

  const others = splitConditions(filter).filter(
    (item) => !(isActive ? isSameCondition(item, condition) : isReplaced(item)),
  );
  return (isActive ? others : [...others, condition]).join(' and ');
}

/**
 * Returns the rows of the menu: the completions of the typed word if there are any, or else the usual suggestions.
 * @param {Facet[]} facets
 * @param {HTMLInputElement} field Its default value is the filter that was last applied.
 */
function suggestRows(facets, field) {
  /** @param {(facet: Facet) => Suggestion[]} suggest */
  const toRows = (suggest) =>
    facets
      .map((facet) => ({ name: facet.name, suggestions: suggest(facet) }))
      .filter(({ suggestions }) => suggestions.length);

  const word = getPartialTerm(field.value);
  const completions = word ? toRows((facet) => suggestCompletions(facet, field.value, word)) : [];
  if (word && completions.length) {
    completions.sort((a, b) => prefixMatchesFirst(word)(a.suggestions[0], b.suggestions[0]));
    return { rows: completions, isCompleting: true };
  }
  const rows = toRows((facet) =>
    addActiveConditions(suggestConditions(facet, field.value), facet.name, field.defaultValue),
  );
  return { rows, isCompleting: false };
}

/**
 * Replaces the content of the menu, unless it is the same. The focus stays on the button with the same value.
 * @param {HTMLElement} container
 * @param {HTMLElement[]} children
 * @param {HTMLInputElement} field
 */
function replaceContent(container, children, field) {
  const shown = container.children;
  if (children.length === shown.length && children.every((child, i) => child.isEqualNode(shown[i]))) return;

  const focused = /** @type {HTMLButtonElement | null} */ (container.querySelector('button:focus'));
  // Removing the focused button would close the menu.
  if (focused) field.focus({ preventScroll: true });
  container.replaceChildren(...children);
  [...container.querySelectorAll('button')].find(({ value }) => value === focused?.value)?.focus();
}

/**
 * Renders the suggestion menu. A click calls `applyFilter` with the new filter, or `setCaption` with an attribute name.
 * @param {HTMLElement} container
 * @param {Facet[]} facets
 * @param {HTMLInputElement} field
 * @param {{
 *   applyFilter(filter: string): void,
 *   setCaption(name: string): void,
 *   captionAttribute?: string,
 *   errorMessage: string,
 * }} options
 */
export function showFacets(container, facets, field, { applyFilter, setCaption, captionAttribute, errorMessage }) {
  /** @type {(name: string, buttons: HTMLElement[]) => HTMLElement} */
  const row = (name, buttons) => el('div', { role: 'group', 'aria-label': name }, el('span', {}, name), ...buttons);

  const { rows, isCompleting } = suggestRows(facets, field);
  const valueRows = rows.map(({ name, suggestions }) => {
    const buttons = suggestions.map(({ text, count, condition }) => {
      const onclick = () => {
        const isTyped = container.classList.contains('autocomplete');
        if (isTyped) field.focus();
        applyFilter(
          toggleCondition(isTyped ? field.value.replace(PARTIAL_TERM, '') : field.value, condition, suggestions),
        );
      };
      const state = {
        'aria-pressed': hasCondition(field.value, condition),
        ...(count && { 'data-count': formatNumber(count) }),
      };
      return el('button', { value: condition, onclick, ...state }, text);
    });
    return row(name, buttons);
  });

  const captionButtons = facets
    .filter((facet) => facet.origin === 'field' || facet.values || facet.name === captionAttribute)
    .map(({ name }) => {
      const isPressed = name === captionAttribute;
      return el(
        'button',
        { value: name, 'aria-pressed': isPressed, onclick: () => setCaption(isPressed ? '' : name) },
        name,
      );
    });

  const hasMore = facets.some((facet) => (facet.values ? facet.values.length > MAX_SUGGESTIONS : isOffered(facet)));
  const example = rows.at(-1)?.suggestions.at(-1)?.condition ?? "color = 'red' and price < 10";
  const hint = `${hasMore ? 'Type to find more, or' : 'Or'} enter a condition, such as ${example}.`;
  const captionRows = captionButtons.length ? [row('Show as caption', captionButtons)] : [];
  container.classList.toggle('autocomplete', isCompleting);
  replaceContent(container, [...valueRows, ...captionRows, el('p', {}, errorMessage || hint)], field);
}

/**
 * Loads the facets for a state, and for the attribute name that is being typed at the end of `text`.
 * @param {LoadedState} state
 * @param {string} text
 * @param {AbortSignal} signal
 */
export const loadFacets = (state, text, signal) => loadFacetCounts(state, getPartialTerm(text), signal);

/**
 * Whether the end of `text` is the start of the name of a facet whose values were not loaded.
 * @param {string} text
 * @param {Facet[]} facets
 */
export function namesUnloadedFacet(text, facets) {
  const word = getPartialTerm(text);
  return facets.some(({ name, values }) => word && !values && name.toLowerCase().startsWith(word));
}
