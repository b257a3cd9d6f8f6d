// The attributes that the images of a collection have. All menus are built from this list.
import { countImages, readConsistency } from './api.js';
import { catalog } from './catalog.js';
import { dataVersion } from './live.js';

/** While a part of the cluster is unavailable, searches still work, and wait no longer than this for the list. */
const OUTAGE_TIMEOUT_MS = 2000;
/** The server's limits on the further attributes of a keyword search. */
const MAX_TEXT_ATTRIBUTES = 16;
const MAX_TEXT_ATTRIBUTE_BYTES = 64;

/** The file metadata that people filter and sort by. */
const FILE_ATTRIBUTES = new Set(
  `body_part bytes camera caption duration exposure folder format height keywords link missing modality pages quality
  rating series software taken title traits warnings width year`.split(/\s+/),
);
/** The file metadata that only serves Omma itself, or is too long for a menu. */
const INTERNAL_ATTRIBUTES = new Set(
  `boxes end_second file_digest file_proof has_place has_raster_content live page page_text place.latitude
  place.longitude second subtitles taken_source video`.split(/\s+/),
);

/** @type {Record<string, ValueType>} */
const VALUE_TYPES = { string: 'string', integer: 'number', float: 'number', boolean: 'boolean', timestamp: 'date' };

/**
 * @param {string} name
 * @param {Rest.Field[]} fields
 * @returns {Attribute['origin']}
 */
function originOf(name, fields) {
  const field = fields.find((item) => item.name === name || item.attributes?.includes(name));
  if (field) return field.kind === 'text' || (field.source === 'map' && /\.[xy]$/.test(name)) ? 'internal' : 'field';
  if (INTERNAL_ATTRIBUTES.has(name) || name.startsWith('omma.')) return 'internal';
  return FILE_ATTRIBUTES.has(name) ? 'file' : 'user';
}

/**
 * @param {string} collection
 * @param {RequestOptions} options
 * @returns {Promise<Attribute[]>}
 */
async function fetchAttributes(collection, options) {
  const { schema } = await countImages(collection, { include_schema: true }, options);
  return (schema?.attributes ?? []).map(({ attribute: name, image_count: count, types }) => ({
    name,
    count,
    types: [...new Set(types.map((type) => VALUE_TYPES[type]))],
    origin: originOf(name, catalog.info?.fields ?? []),
  }));
}

/** @type {{ key: string, attributes: Promise<Attribute[]> } | undefined} */
let latest;

/**
 * Resolves to the attributes of the open collection, the most frequent first. All callers share one request for each
 * data version. The list is empty while a cluster cannot provide it, as during an outage or an upgrade.
 * @param {string} collection
 */
export function loadAttributes(collection) {
  const key = `${dataVersion()} ${collection}`;
  if (latest?.key === key) return latest.attributes;

  const isOutage = readConsistency() === 'any';
  const attributes = fetchAttributes(collection, isOutage ? { timeoutMs: OUTAGE_TIMEOUT_MS } : {}).catch((error) => {
    if (!error.isRetryable) return [];
    if (latest?.key === key) latest = undefined;
    return isOutage ? [] : Promise.reject(error);
  });
  latest = { key, attributes };
  return attributes;
}

/**
 * @param {Attribute[] | undefined} attributes
 * @param {string} name
 */
export const findAttribute = (attributes, name) => attributes?.find((attribute) => attribute.name === name);

/**
 * Returns a plural that says what the images of a collection are, if some of them are parts of files.
 * @param {Attribute[] | undefined} attributes
 */
export const partsNoun = (attributes) => (findAttribute(attributes, 'page') ? 'photos, frames and pages' : undefined);

/**
 * Returns the attributes with these origins, in the order of the origins and then by name.
 * @param {Attribute[] | undefined} attributes
 * @param {...Attribute['origin']} origins
 */
export const withOrigin = (attributes = [], ...origins) =>
  origins.flatMap((origin) =>
    attributes.filter((item) => item.origin === origin).sort((a, b) => (a.name < b.name ? -1 : 1)),
  );

/**
 * Returns the users' own text attributes, for `Query.text_attributes`. Those for which the collection has a setting are
 * left to that. If there are too many, the rarest are preferred, because tags are rarer than the columns of a catalog.
 * @param {Attribute[]} attributes
 * @param {string[]} configured The collection's `text_attributes`.
 */
export function searchedAttributes(attributes, configured = []) {
  const configuredNames = configured.map((entry) => entry.replace(/\^[^^]*$/, ''));
  return attributes
    .filter(({ name, origin, types }) => origin === 'user' && types.includes('string') && name !== 'id')
    .filter(({ name }) => !configuredNames.includes(name) && new Blob([name]).size <= MAX_TEXT_ATTRIBUTE_BYTES)
    .slice(-MAX_TEXT_ATTRIBUTES)
    .map(({ name }) => `${name}^1`);
}
