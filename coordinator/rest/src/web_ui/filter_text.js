// Reads and edits the text of a filter. It works on tokens, so a quoted value is never taken for syntax.
import { findAttribute, withOrigin } from './attributes.js';
import { formatList } from './ui.js';

/** A quoted string or name, a symbol, or a bare word or value. */
const TOKEN = /(['"`])(?:\\.|(?!\1)[^\\])*\1?|[(),]|[<>=!]+|[^\s(),<>=!'"`]+/gs;
const KEYWORD = /^(and|or|not|in|between|exists|has|words|begins|starts|with|within|km|m|mi|of|true|false)$/i;
const MAX_ATTRIBUTES_IN_HINT = 12;
/** The number of attributes from which the server's list may be incomplete. */
const MAX_LISTED_ATTRIBUTES = 1000;

/** @type {Record<ValueType, { name: string, example(literal: string): string }>} */
const TYPES = {
  string: { name: 'text', example: (literal) => `'${literal}'` },
  number: { name: 'a number', example: (literal) => /-?\d+(\.\d+)?/.exec(literal)?.[0] ?? '8' },
  boolean: { name: 'true or false', example: () => 'true' },
  date: {
    name: 'a date',
    example: (literal) => /\d{4}-\d\d-\d\d/.exec(literal)?.[0] ?? `${/\d{4}/.exec(literal)?.[0] ?? 2024}-01-01`,
  },
};

/** @param {string} filter */
const tokenize = (filter) => filter.match(TOKEN) ?? [];

/**
 * Splits a filter into the conditions that `and` joins. A filter with an `or` outside of parentheses is one condition,
 * and is returned in parentheses.
 * @param {string} filter
 */
export function splitConditions(filter) {
  const conditions = [];
  let start = 0;
  let depth = 0;
  let isInBetween = false;
  for (const { 0: token, index } of filter.matchAll(TOKEN)) {
    depth += Number(token === '(') - Number(token === ')');
    const word = depth ? '' : token.toLowerCase();
    if (word === 'or') return [`(${filter.trim()})`];
    if (word === 'and' && !isInBetween) {
      conditions.push(filter.slice(start, index));
      start = index + token.length;
    }
    isInBetween = word === 'between' || (isInBetween && word !== 'and');
  }
  return [...conditions, filter.slice(start)].map((condition) => condition.trim()).filter(Boolean);
}

/**
 * Whether two conditions differ at most in their spaces.
 * @param {string} a
 * @param {string} b
 */
export const isSameCondition = (a, b) => tokenize(a).join(' ') === tokenize(b).join(' ');

/**
 * Returns the attributes that a filter tests, each with the values that follow it.
 * @param {string} filter
 */
function parseTests(filter) {
  /** @type {{ name: string, literals: string[] }[]} */
  const tests = [];
  for (const token of tokenize(filter)) {
    const test = tests.at(-1);
    if (token.startsWith('`')) {
      tests.push({ name: token.slice(1, -1).replace(/\\(.)/gs, '$1'), literals: [] });
    } else if (/^[\p{L}_]/u.test(token) && !KEYWORD.test(token)) {
      // Without back-quotes, `id` is the image's ID.
      tests.push({ name: /^id$/i.test(token) ? '' : token, literals: [] });
    } else if (test && /^within$/i.test(token)) {
      // A location `NAME` is stored as `NAME.latitude` and `NAME.longitude`. The latitude stands for both.
      test.name += '.latitude';
    } else if (literalType(token)) {
      test?.literals.push(token);
    }
  }
  return tests.filter(({ name }) => name);
}

/**
 * @param {string} token
 * @returns {ValueType | undefined}
 */
function literalType(token) {
  if (/^['"]/.test(token)) return 'string';
  if (/^(true|false)$/i.test(token)) return 'boolean';
  if (/^\d{4}-\d/.test(token)) return 'date';
  return /^[\d.+-]/.test(token) ? 'number' : undefined;
}

/** @param {string} filter */
export const attributesInFilter = (filter) => [...new Set(parseTests(filter).map(({ name }) => name))];

/**
 * Explains why a part of a filter can match no image: it names an attribute that no image has, or compares one with a
 * value of another type. Returns an empty string if there is no such part.
 * @param {State} state
 */
export function findFilterProblem({ filter, attributes = [], collectionInfo }) {
  const tests = parseTests(filter).filter(({ name }) => !name.startsWith('omma.'));
  const unknownNames = new Set(tests.map(({ name }) => name).filter((name) => !findAttribute(attributes, name)));
  if (unknownNames.size && attributes.length && attributes.length < MAX_LISTED_ATTRIBUTES) {
    const names = withOrigin(attributes, 'user', 'file').map(({ name }) => name);
    const hint = names.length ? ` Available attributes: ${formatList(names.slice(0, MAX_ATTRIBUTES_IN_HINT))}.` : '';
    return `No image has the attribute ${formatList([...unknownNames])}.${hint}`;
  }

  // The server converts values to an attribute's declared type.
  for (const { name, literals } of tests.filter(({ name }) => !collectionInfo?.attribute_types?.[name])) {
    const types = findAttribute(attributes, name)?.types ?? [];
    for (const literal of literals) {
      const type = literalType(literal);
      if (!type || !types.length || types.includes(type)) continue;
      const expected = TYPES[types[0]];
      const problem = `${name} is ${expected.name}, but the filter compares it with ${TYPES[type].name}.`;
      return `${problem} Write ${expected.example(literal)} instead of ${literal}.`;
    }
  }
  return '';
}
