// The choice among a collection's models. `models` in a state are their names; without any, the server chooses.
import { el, inWords, plural } from './ui.js';

/** What Omma's usual models are to people. @type {Record<string, string>} */
const CALLED = { 'efficientnet-lite0': 'built-in', siglip2: 'siglip2, for sentences' };

/** The switch between the models; null if the collection has only one. `choose(models)` searches again.
 * @param {Rest.Collection | undefined} info @param {Answered} state @param {(models: string[]) => Promise<void>} choose */
export function modelSwitch(info, { models, answer }, choose) {
  // Regions cannot be chosen: searches use those of their model.
  const fields = info?.fields?.filter(({ kind }) => kind === 'vector') ?? [];
  if (fields.length < 2) return null;
  const options = new Map(fields.map(({ name }) => [name, CALLED[name] ?? name]));
  const together = fields.filter(({ model, state }) => model && state === 'ready').map(({ name }) => name);
  if (together.length > 1) options.set(`${together}`, 'all together');
  const chosen = models.length ? models : answer.fields ?? [];
  if (!options.has(`${chosen}`)) options.set(`${chosen}`, inWords(chosen));
  const list = el('select', { id: 'model' }, ...[...options].map(([value, text]) => el('option', { value }, text)));
  const reset = () => { list.value = `${chosen}`; };
  reset();
  // A search that succeeds replaces the switch.
  list.onchange = () => choose(list.value.split(',')).then(reset);
  return el('label', { className: 'model' }, 'Model', list);
}

/** @param {string[]} names */
const noWords = (names) => `${inWords(names)} ${names.length === 1 ? 'takes' : 'take'} no words`;

/** Why the chosen models have not answered a query.
 * @param {State} state @param {Problem} problem */
export const whyNot = ({ models, text }, { reason, message }) => (text && reason === 'NO_ENCODER' ? `${noWords(models)}, so another model has searched.` : message);

/** What the models of an answer have left out; else empty.
 * @param {Answered} state */
export function leftOut({ models, answer: { fields = [], missing_counts: missing = {} } }) {
  const wordless = fields.length ? models.filter((name) => !fields.includes(name)) : [];
  return [
    ...Object.entries(missing).map(([name, n]) => (name.endsWith('-regions') ? `The regions of ${plural(n, 'picture')} are not there yet.` : `${name} has not seen ${plural(n, 'picture')} yet.`)),
    wordless.length > 0 && `${noWords(wordless)}.`,
  ].filter(Boolean).join(' ');
}
