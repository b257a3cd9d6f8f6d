// Stores the first pictures of a new user, who drops them on the empty page.
import { create, store } from './api.js';

/** Stores files under their names, and calls `progress(done, total)`. Returns a message for each failed file.
 * @param {string} name @param {boolean} exists @param {File[]} files @param {(done: number, total: number) => void} progress */
export async function addPictures(name, exists, files, progress) {
  if (!exists) await create(name);
  const problems = [];
  for (const [done, file] of files.entries()) {
    progress(done + 1, files.length);
    try {
      await store(name, file.name, file);
    } catch (error) {
      problems.push(`${file.name}: ${/** @type {Error} */ (error).message}`);
    }
  }
  return problems;
}
