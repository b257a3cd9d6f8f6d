// The errors of the REST API. The server's messages are meant for developers, so they are rewritten for people here.

/**
 * Messages for error responses that come from a reverse proxy instead of Omma.
 * @type {Record<number, string>}
 */
const PROXY_MESSAGES = {
  404: 'The proxy in front of Omma does not forward this path.',
  413: 'The proxy in front of Omma rejected the request as too large. In nginx, raise client_max_body_size.',
  502: 'The proxy cannot reach Omma.',
  503: 'The proxy cannot reach Omma.',
  504: 'The server is not responding.',
};

/**
 * Messages by the error's reason. For the other reasons, the server's message names the cause better.
 * @type {Record<string, string>}
 */
const REASON_MESSAGES = {
  CLUSTER_FORMING: 'The server is still starting.',
  COLLECTION_NOT_FOUND: 'This collection does not exist.',
  CONDITION_NOT_MET: 'The image was changed by someone else in the meantime.',
  DEADLINE_EXCEEDED: 'The server took too long to respond.',
  DISK_FULL: 'The disk of the server is nearly full.',
  GROUP_UNAVAILABLE: 'A part of the cluster is unavailable.',
  IMAGE_NOT_FOUND: 'This image is no longer in the collection.',
  INDEX_BEHIND: 'The server is busy.',
  JOB_ENDED: 'This job has already ended.',
  JOB_NOT_FOUND: 'This job no longer exists.',
  MEMORY_FULL: 'The memory of the server is nearly full.',
  MESSAGE_TOO_LARGE: 'This is too large for the server.',
  MODEL_NOT_READY: 'The model is still loading.',
  NODE_UNREACHABLE: 'A part of the cluster is unavailable.',
  NOT_LEADER: 'A part of the cluster is unavailable.',
  OUTCOME_UNKNOWN: 'The server could not confirm the change.',
  OVERLOADED: 'The server is busy.',
  PARTIAL_RESULT: 'A part of the cluster is unavailable.',
  SHUTTING_DOWN: 'The server is shutting down.',
  SUBSCRIPTION_EXISTS: 'An alert with this name already exists.',
  SUBSCRIPTION_NOT_FOUND: 'This alert no longer exists.',
};

export class ApiError extends Error {
  /**
   * @param {string} message
   * @param {Partial<Rest.ErrorStatus> & { status?: number, retryAfter?: number, namespace?: string }} details
   */
  constructor(message, { status = 0, code = '', reason = '', fields = [], retryAfter = 0, namespace = '' } = {}) {
    super(message);
    this.status = status;
    this.code = code;
    this.reason = reason;
    this.fields = fields;
    this.retryAfter = retryAfter;
    /** The namespace of the credentials, if the request was denied because of it. */
    this.namespace = namespace;
  }

  /** Whether a retry may succeed. Status 0 means that no response arrived. */
  get isRetryable() {
    return [0, 429, 502, 503, 504].includes(this.status);
  }

  /** Whether the request is invalid. */
  get isClientError() {
    return this.status >= 400 && this.status < 500 && !this.isRetryable;
  }

  /** Whether the server rejected the request's `Host` or `Origin`. API key errors share this code, but set `reason`. */
  get isOriginError() {
    return this.code === 'PERMISSION_DENIED' && !this.reason;
  }

  /** Whether the server could not read an image file. */
  get isImageError() {
    // A search with an empty file is reported as one without an image.
    const isEmpty = this.fields.some(({ field }) => field === 'image');
    return isEmpty || ['INVALID_IMAGE', 'UNSUPPORTED_IMAGE', 'IMAGE_TOO_LARGE'].includes(this.reason);
  }

  /** Whether a selected model no longer exists, or does not support the query. */
  get isModelError() {
    return ['FIELD_NOT_FOUND', 'VECTOR_SPACE_MISMATCH', 'NO_ENCODER'].includes(this.reason);
  }

  /** Whether the filter is invalid. */
  get isFilterError() {
    return (
      this.fields.some(({ field }) => /(^|\.)filter/.test(field ?? '')) ||
      /FILTER/.test(this.reason) ||
      // The message of a syntax error ends with a caret that points into the filter.
      /\n *\^\s*$/.test(this.message)
    );
  }
}

/**
 * Rewrites of the server's messages, which often begin with the path of a request's field. All that match apply.
 * @type {[RegExp, string][]}
 */
const REWRITES = [
  [/; and \d+ more problems?$/, ''],
  [/^(\w+(\[\d+\])?\.)+(?=\w+(\[\d+\])? )/, ''],
  [/^(image is missing.*|(image|content) must not be empty)$/, 'the file is empty'],
  [/^the bytes are not an image of a known format; /, 'the file is not an image in a known format. '],
  [
    /^(?:targets|likes|dislikes) has too many .* at most (\d+) .*/,
    'a search can combine at most $1 examples and texts',
  ],
  [/^label_attribute is (".*"), which no image has$/, 'no image has the attribute $1'],
  [/^name refers to the unknown field (".*");.*/, 'this collection has no model named $1'],
  [/^text is \d+ bytes long;.*/, 'the text is too long'],
  [/^(?:set|remove|attributes) has the name (".*"), which is reserved$/, 'the attribute name $1 is reserved'],
  [/^(?:set|remove|attributes) has /, 'an attribute has '],
  [/^(?:image_)?id /, 'the name '],
  [/^label_attribute /, 'the label attribute '],
  [/^this request needs the role (\w+), .*/, 'your API key needs $1 permission to do this'],
  [/^these credentials do not grant /, 'your API key has no '],
  [/^these credentials are bound to the namespace (".*"), .*/, 'your API key is limited to the namespace $1'],
  [/^(the )?body is not valid JSON.*/is, 'the server could not read the request'],
];

/**
 * Returns a sentence for an error of a request, or of one item of a batch.
 * @param {Partial<Rest.ErrorStatus>} error
 */
export function describeStatus({ reason = '', message = '' }) {
  if (REASON_MESSAGES[reason]) return REASON_MESSAGES[reason];
  const text = REWRITES.reduce((text, rewrite) => text.replace(...rewrite), message || 'the request failed');
  return text[0].toUpperCase() + text.slice(1).replace(/[\w")]$/, '$&.');
}

/** @param {Response} response */
export async function parseError(response) {
  const { status, headers } = response;
  /** @type {{ error?: Partial<Rest.ErrorStatus> }} */
  const { error } = await response.json().catch(() => ({}));
  const isFromOmma = typeof error?.message === 'string';
  return new ApiError(
    isFromOmma ? describeStatus(error) : (PROXY_MESSAGES[status] ?? `The server returned status ${status}.`),
    {
      ...(isFromOmma && error),
      status,
      retryAfter: Number(headers.get('retry-after')) || 0,
      namespace: headers.get('omma-namespace') ?? '',
    },
  );
}
