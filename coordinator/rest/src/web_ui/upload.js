// Uploads the files that the user drops on an empty collection.
import { auth, createCollection, upsertImage } from './api.js';

/**
 * Uploads a file. Its ID is its name, within the namespace of the credentials if they have one.
 * @param {string} collection
 * @param {File} file
 */
async function uploadImage(collection, file) {
  const { namespace } = auth;
  try {
    await upsertImage(collection, namespace ? `${namespace}/${file.name}` : file.name, file);
  } catch (error) {
    if (!auth.namespace || auth.namespace === namespace) throw error;
    // This request has revealed the namespace.
    await upsertImage(collection, `${auth.namespace}/${file.name}`, file);
  }
}

/**
 * Uploads files one by one. Returns an error message for each file that failed.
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
      await uploadImage(collection, file);
    } catch (error) {
      errors.push(`${file.name}: ${/** @type {Error} */ (error).message}`);
    }
  }
  return errors;
}
