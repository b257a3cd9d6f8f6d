// The API key dialog, the server setup dialog, and global keyboard shortcuts.
import { auth } from './api.js';
import { $, copyToClipboard, eventTarget } from './ui.js';

const HTTP_MISDIRECTED_REQUEST = 421;

/** Prompts for an API key. Resolves to null if the user cancels. */
auth.promptForKey = (wasRejected) =>
  new Promise((resolve) => {
    const dialog = $('#key');
    const field = $('#key-field');
    $('#key-text').textContent = wasRejected
      ? 'That key was not accepted. Please try another.'
      : 'The key is stored until you close this tab.';
    field.value = '';
    dialog.returnValue = '';
    $('#key-cancel').onclick = () => dialog.close();
    dialog.onclose = () => resolve(dialog.returnValue === 'ok' ? field.value.trim() : null);
    dialog.showModal();
    field.focus();
  });

/** Explains which server flag or proxy setting is missing. */
auth.showOriginError = ({ status, message }) => {
  const dialog = $('#setup');
  const name = location.hostname;
  const isUnknownHost = status === HTTP_MISDIRECTED_REQUEST && message.includes(`"${name}"`);
  const help = isUnknownHost
    ? {
        title: 'Host name not allowed',
        text: 'Omma only serves host names that you have allowed. Start omma-coordinator with this flag:',
        setting: `--http-host ${name}`,
        footnote: `For omma serve, the flag is\n--coordinator-flag http-host=${name}`,
      }
    : {
        title: 'Proxy setting missing',
        text: 'The proxy must forward the Host header. In nginx, add this next to proxy_pass:',
        setting: 'proxy_set_header Host $http_host;',
        footnote: 'See docs/clients/rest.md for a complete configuration.',
      };

  $('h2', dialog).textContent = help.title;
  $('#setup-text', dialog).textContent = help.text;
  $('code', dialog).textContent = help.setting;
  $('small', dialog).textContent = help.footnote;
  $('.command button', dialog).onclick = () => copyToClipboard(help.setting);
  $('.primary', dialog).onclick = () => location.reload();
  if (!dialog.open) dialog.showModal();
};

/** Installs the global shortcuts. Typing a letter anywhere starts a search, so letters cannot be shortcuts. */
export function initShortcuts() {
  addEventListener('keydown', (event) => {
    if (
      event.ctrlKey ||
      event.metaKey ||
      event.altKey ||
      eventTarget(event).matches('input:not([type=checkbox]), select') ||
      $('dialog[open], .secondary-view')
    ) {
      return;
    }
    if (event.key === '?') $('#shortcuts').showModal();
    if (!/^[\p{L}/]$/u.test(event.key)) return;
    $('#text').focus();
    $('#text').select();
    // Letters are passed on to the field; the slash only moves the focus.
    if (event.key === '/') event.preventDefault();
  });
}
