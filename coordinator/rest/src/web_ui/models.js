// The model selector. `State.models` lists the selected models. If it is empty, the server picks one.
//
// A collection stores each model's embeddings in a field, so this module identifies a model by the name of its field.
import { el, formatList, pluralize } from './ui.js';

/**
 * Labels for the standard models.
 * @type {Record<string, string>}
 */
const DISPLAY_NAMES = { 'efficientnet-lite0': 'Built-in', siglip2: 'siglip2, for sentences' };

/**
 * Creates the model selector, or returns null if the collection has only one model.
 * @param {Rest.Collection | undefined} collection
 * @param {LoadedState} state
 * @param {(models: string[]) => Promise<void>} onSelect
 */
export function createModelSelect(collection, { models, results }, onSelect) {
  // Each model has one field of the kind `vector`. A model may also have a regions field, with embeddings of parts of
  // each image. Searches use the regions field automatically, so the selector omits it.
  const fields = collection?.fields?.filter(({ kind }) => kind === 'vector') ?? [];
  if (fields.length < 2) return null;

  // An option's value is a comma-separated list of field names.
  const options = new Map(fields.map(({ name }) => [name, DISPLAY_NAMES[name] ?? name]));
  const readyModels = fields.filter(({ model, state }) => model && state === 'ready').map(({ name }) => name);
  if (readyModels.length > 1) options.set(`${readyModels}`, 'All models');
  const selected = models.length ? models : (results.fields ?? []);
  if (!options.has(`${selected}`)) options.set(`${selected}`, formatList(selected));

  const select = el('select', { id: 'model' }, ...[...options].map(([value, text]) => el('option', { value }, text)));
  const reset = () => {
    select.value = `${selected}`;
  };

  reset();
  // If the search fails, restore the previous choice. If it succeeds, this element has already been replaced.
  select.onchange = () => onSelect(select.value.split(',')).then(reset);
  return el('label', { className: 'model' }, 'Model', select);
}

/** @param {string[]} names */
const noTextSupportMessage = (names) =>
  `${formatList(names)} ${names.length === 1 ? 'does' : 'do'} not support text search`;

/**
 * Explains why the selected models could not be used for a query.
 * @param {State} state
 * @param {CaughtError} error
 */
export const describeModelFallback = ({ models, text }, { reason, message }) =>
  text && reason === 'NO_ENCODER' ? `${noTextSupportMessage(models)}, so another model was used.` : message;

/**
 * Warns about images that are not indexed yet, and about selected models that the search could not use. Returns an
 * empty string if there are none.
 * @param {LoadedState} state
 */
export function describeIncompleteResults({ models, results: { fields = [], missing_counts: missing = {} } }) {
  const skippedModels = fields.length ? models.filter((name) => !fields.includes(name)) : [];
  return [
    ...Object.entries(missing).map(([name, count]) =>
      name.endsWith('-regions')
        ? `The regions of ${pluralize(count, 'image')} are not indexed yet.`
        : `${name} has not indexed ${pluralize(count, 'image')} yet.`,
    ),
    skippedModels.length > 0 && `${noTextSupportMessage(skippedModels)}.`,
  ]
    .filter(Boolean)
    .join(' ');
}
