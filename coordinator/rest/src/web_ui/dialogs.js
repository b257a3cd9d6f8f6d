// The API key dialog, the server setup dialog, and global keyboard shortcuts.
import { auth } from './api.js';
import { invalidateAll } from './live.js';
import { $, copyToClipboard, eventTarget } from './ui.js';

const HTTP_MISDIRECTED_REQUEST = 421;

/**
 * Shows the dialog for the API key. Resolves to the new key, to null to forget the key, or to undefined to keep it.
 * @param {string} title
 * @param {string} text
 * @param {{ canForget?: boolean }} options
 * @returns {Promise<Maybe<string>>}
 */
function askForKey(title, text, { canForget = false } = {}) {
  const dialog = $('#key');
  const field = $('#key-field');
  $('#key-title').textContent = title;
  $('#key-text').textContent = text;
  field.value = '';
  dialog.returnValue = '';
  Object.assign($('#key-forget'), { hidden: !canForget, onclick: () => dialog.close('forget') });
  $('#key-cancel').onclick = () => dialog.close();
  if (!dialog.open) dialog.showModal();
  field.focus();
  return new Promise((resolve) => {
    const onClose = () => resolve({ ok: field.value.trim(), forget: null }[dialog.returnValue]);
    dialog.addEventListener('close', onClose, { once: true });
  });
}

const STORAGE_NOTE = 'The key is stored until you close this tab.';

auth.promptForKey = async (wasRejected) =>
  (await askForKey(
    'API key required',
    wasRejected ? 'That key was not accepted. Please try another.' : STORAGE_NOTE,
  )) ?? null;

const showKeyButton = () => {
  $('#change-key').hidden = auth.key === null;
};

auth.onKeyChange = () => {
  showKeyButton();
  invalidateAll();
};

/**
 * Lets the user replace or forget the API key. The page is reloaded, so that nothing remains of the previous key's
 * data.
 */
export async function changeKey() {
  const hasKey = auth.key !== null;
  const key = await askForKey(hasKey ? 'Change the API key' : 'API key required', STORAGE_NOTE, { canForget: hasKey });
  if (key === undefined) return;
  auth.key = key;
  location.reload();
}

$('#change-key').onclick = changeKey;
showKeyButton();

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

/** Installs the global shortcuts. Typing anywhere starts a search, so letters and digits cannot be shortcuts. */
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
    if (!/^[\p{L}\p{N}"#/]$/u.test(event.key)) return;
    $('#text').focus();
    $('#text').select();
    // Other characters are passed on to the field; the slash only moves the focus.
    if (event.key === '/') event.preventDefault();
  });
}
