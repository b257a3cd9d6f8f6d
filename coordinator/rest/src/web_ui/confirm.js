// Asks the user to confirm an action that cannot be undone.
import { el } from './ui.js';

/**
 * Resolves to whether the user has agreed. The button that declines has the focus.
 * @param {{ title: string, text: string, agree: string, decline: string }} texts
 * @returns {Promise<boolean>}
 */
export function askToConfirm({ title, text, agree, decline }) {
  const dialog = el(
    'dialog',
    { id: 'confirm', className: 'small', 'aria-labelledby': 'confirm-title' },
    el('h2', { id: 'confirm-title' }, title),
    el('p', {}, text),
    el(
      'p',
      { className: 'actions' },
      el('button', { className: 'primary', onclick: () => dialog.close('agreed') }, agree),
      el('button', { className: 'plain', autofocus: true, onclick: () => dialog.close() }, decline),
    ),
  );
  document.body.append(dialog);
  dialog.showModal();

  return new Promise((resolve) => {
    dialog.onclose = () => {
      dialog.remove();
      resolve(dialog.returnValue === 'agreed');
    };
  });
}
