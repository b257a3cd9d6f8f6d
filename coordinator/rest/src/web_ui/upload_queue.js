// Uploads a few files at a time, and keeps the result of each until the user has seen it.
import { keepPageOpen } from './notice.js';
import { uploadFile } from './upload_file.js';

/** @import { Upload, UploadResult } from './upload_file.js' */
/**
 * An upload has no `result` until it has finished. `retryReason` is set while it waits to be sent again.
 * @typedef {Upload & { result?: UploadResult, retryReason?: string }} QueuedUpload
 */

/** Browsers open six connections to a server, and the views need some of them. */
const CONCURRENT_UPLOADS = 3;

/**
 * Whether the other files for the same collection would fail in the same way.
 * @param {CaughtError} error
 */
const affectsAllFiles = ({ status, reason }) =>
  status === 401 || status === 403 || reason === 'COLLECTION_NOT_FOUND' || reason === 'QUOTA_EXCEEDED';

/** @param {CaughtError} error */
function describeFailure({ name, status, namespace, message }) {
  if (name === 'AbortError') return 'Stopped while it was being sent.';
  return status === 403 && !namespace ? 'Your API key has no permission to upload here.' : message;
}

export class UploadQueue {
  /** @type {QueuedUpload[]} */
  uploads = [];
  /** @type {Set<QueuedUpload>} */
  #waiting = new Set();
  #controller = new AbortController();
  #workerCount = 0;
  #onChange;

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#onChange = onChange;
  }

  /** @param {Upload[]} uploads */
  add(uploads) {
    this.uploads = [...this.uploads, ...uploads];
    this.#start(uploads);
  }

  retryFailed() {
    this.#start(this.uploads.filter(({ result }) => result?.state === 'failed'));
  }

  /** Fails every unfinished upload. */
  stop() {
    this.#failWaiting('Stopped before it was sent.', () => true);
    this.#controller.abort();
    this.#controller = new AbortController();
    this.#onChange();
  }

  forgetFinished() {
    this.uploads = this.uploads.filter(({ result }) => !result);
    this.#onChange();
  }

  /** @param {QueuedUpload[]} uploads */
  #start(uploads) {
    for (const upload of uploads) {
      upload.result = undefined;
      this.#waiting.add(upload);
    }
    while (this.#waiting.size && this.#workerCount < CONCURRENT_UPLOADS) keepPageOpen(this.#work());
    this.#onChange();
  }

  async #work() {
    this.#workerCount += 1;
    // The iterator of a set also visits what is added meanwhile, and skips what another worker has taken.
    for (const upload of this.#waiting) {
      this.#waiting.delete(upload);
      upload.result = await this.#send(upload);
      upload.retryReason = undefined;
      this.#onChange();
    }
    this.#workerCount -= 1;
  }

  /**
   * @param {QueuedUpload} upload
   * @returns {Promise<UploadResult>}
   */
  async #send(upload) {
    /** @param {CaughtError} error */
    const onRetry = ({ message }) => {
      upload.retryReason = message;
      this.#onChange();
    };

    try {
      return await uploadFile(upload, { signal: this.#controller.signal, onRetry });
    } catch (caught) {
      const error = /** @type {CaughtError} */ (caught);
      const note = describeFailure(error);
      if (affectsAllFiles(error)) this.#failWaiting(note, ({ collection }) => collection === upload.collection);
      return { state: 'failed', note };
    }
  }

  /**
   * @param {string} note
   * @param {(upload: Upload) => boolean} isAffected
   */
  #failWaiting(note, isAffected) {
    for (const upload of [...this.#waiting].filter(isAffected)) {
      this.#waiting.delete(upload);
      upload.result = { state: 'failed', note };
    }
  }
}
