// Tells the user of a request that has failed.
import { fieldError } from './bar.js';
import { tellError } from './panel.js';
import { $, say, sure } from './ui.js';

/** Shows why a picture was refused. The old hits stay. If the message is out of view, it also appears at the bottom.
 * @param {string} sentence */
export function refuse(sentence) {
  tellError(sentence);
  if (sure($('#notice')).getBoundingClientRect().bottom < 80) say(sentence, { shown: true });
}

/** Shows an error, and retries if that may help.
 * @param {Problem} error @param {() => void} again */
export function tellProblem(error, again, wait = 2000) {
  if (error.aboutFilter) return fieldError('filter', error.message);
  tellError(error.passing ? `${error.message} Trying again.` : error.message);
  if (error.passing) setTimeout(again, sure(error.retryAfter) * 1000 || wait);
}
