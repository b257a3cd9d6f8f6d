// The dialogs for the API key and for a missing setting, and the keyboard shortcuts.
import { access } from './api.js';
import { $, copy, targetOf } from './ui.js';

/** Asks the user for an API key; null if the user enters none. */
access.ask = (refused) => new Promise((resolve) => {
  const dialog = $('#key');
  const field = $('#key-field');
  $('#key-text').textContent = refused ? 'That key was not accepted. Please try another.' : 'It is kept until you close this tab.';
  field.value = '';
  dialog.returnValue = '';
  $('#key-cancel').onclick = () => dialog.close();
  dialog.onclose = () => resolve(dialog.returnValue === 'ok' ? field.value.trim() : null);
  dialog.showModal();
  field.focus();
});

/** Says which flag of Omma, or which line of a proxy, is missing. */
access.explain = ({ status, message }) => {
  const dialog = $('#setup');
  const name = location.hostname;
  const [title, text, missing, more] = status === 421 && message.includes(`"${name}"`)
    ? ['Omma does not know this name', 'It only answers to names that it was given. Start omma-coordinator with this flag:', `--http-host ${name}`, `For omma serve, the flag is\n--coordinator-flag http-host=${name}`]
    : ['The proxy needs one more line', 'It must pass the Host header on, or Omma takes this page for one of another site. In nginx, add this next to proxy_pass:', 'proxy_set_header Host $http_host;', 'The file docs/guides/rest-api.md has a whole configuration.'];
  for (const [part, content] of Object.entries({ h2: title, '#setup-text': text, code: missing, small: more })) $(part, dialog).textContent = content;
  $('.command button', dialog).onclick = () => copy(missing);
  $('.main', dialog).onclick = () => location.reload();
  if (!dialog.open) dialog.showModal();
};

/** Letters are not shortcuts. Typed letters go into the search field, wherever the focus is. */
export function startKeys() {
  addEventListener('keydown', (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || targetOf(event).matches('input:not([type=checkbox]), select') || $('dialog[open], .away')) return;
    if (event.key === '?') $('#keys').showModal();
    if (!/^[\p{L}/]$/u.test(event.key)) return;
    $('#text').focus();
    $('#text').select();
    // Letters are passed on to the field; the slash only moves the focus.
    if (event.key === '/') event.preventDefault();
  });
}
