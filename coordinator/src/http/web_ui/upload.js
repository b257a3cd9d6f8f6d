// Uploads the files that the user drops on an empty collection.
import { createCollection, upsertImage } from './api.js';

/**
 * Uploads files with their names as IDs. Returns an error message for each file that failed.
 * @param {string} collection
 * @param {boolean} collectionExists
 * @param {File[]} files
 * @param {(done: number, total: number) => void} onProgress
 */
export async function uploadImages(collection, collectionExists, files, onProgress) {
  if (!collectionExists) await createCollection(collection);
  const errors = [];
  for (const [index, file] of files.entries()) {
    onProgress(index + 1, files.length);
    try {
      await upsertImage(collection, file.name, file);
    } catch (error) {
      errors.push(`${file.name}: ${/** @type {Error} */ (error).message}`);
    }
  }
  return errors;
}
