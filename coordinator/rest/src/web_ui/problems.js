// Tells the user when the server does not respond, and when the open collection cannot be shown at all.
import { auth } from './api.js';
import { catalog } from './catalog.js';
import { changeKey } from './dialogs.js';
import { $, compact, el, setText } from './ui.js';

const currentError = () => (catalog.name === null ? catalog.listError : catalog.error);

/** Whether there is nothing to show, because the open collection does not exist or the API key has no access to it. */
export const isUnavailable = () => Boolean(currentError()?.isClientError);

/** @param {CaughtError} error */
function describeUnavailable({ code, reason, message }) {
  const { name, collections } = catalog;
  const advice = collections?.length ? 'Choose another collection above.' : '';
  if (code === 'UNAUTHENTICATED') return { title: 'API key required', text: message, offersKey: true };
  if (reason === 'PERMISSION_DENIED') {
    const scope = collections?.length ? `the collection ${name}` : 'any collection';
    return { title: 'No access', text: `Your API key has no access to ${scope}. ${advice}`, offersKey: true };
  }
  // An invalid name is not the name of any collection.
  if (['COLLECTION_NOT_FOUND', 'INVALID_ARGUMENT'].includes(reason ?? '')) {
    return { title: 'Collection not found', text: `The collection ${name} does not exist. ${advice}` };
  }
  return { title: 'Omma is unavailable', text: message };
}

/** Updates the banner for an outage, and the view that replaces an unavailable collection. */
export function showProblems() {
  const error = currentError();
  const isOutage = error && !error.isClientError;
  setText($('#outage'), isOutage ? `${error.message} What you see may be out of date. Trying again.` : '');
  if (!error?.isClientError) return;

  const { title, text, offersKey } = describeUnavailable(error);
  const content = el(
    'div',
    { role: 'alert' },
    el('h1', {}, title),
    el('p', { className: 'lead' }, text.trim()),
    ...compact([
      offersKey && el('button', { className: 'primary', onclick: changeKey }, auth.key ? 'Change key' : 'Enter a key'),
    ]),
  );
  const root = $('#unavailable');
  if (!root.firstChild?.isEqualNode(content)) root.replaceChildren(content);
}
