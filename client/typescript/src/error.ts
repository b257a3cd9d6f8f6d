import type { Schemas } from "./types.js";

/** The server's error reasons, and the three that this client adds. Empty for proxy errors and plain HTTP errors. */
export type Reason = Schemas["Reason"] | "CONNECTION_FAILED" | "EVENTS_MISSED" | "JOB_STOPPED" | "";

/** Whether the same request may succeed later. */
export function isTransient(failure?: { code: string }): boolean {
  return ["UNAVAILABLE", "RESOURCE_EXHAUSTED", "ABORTED"].includes(failure?.code ?? "");
}

/**
 * A request that failed after all retries. A write may still have taken effect after a timeout or a lost connection.
 */
export class OmmaError extends Error {
  override readonly name = "OmmaError";
  /** The name of a gRPC code, such as `NOT_FOUND`. */
  readonly code: string;
  /** A stable identifier, such as `IMAGE_NOT_FOUND`. */
  readonly reason: Reason;
  /** The invalid fields of the request. */
  readonly fields: Schemas["FieldFailure"][];

  constructor(failure: Schemas["Failure"], options?: { cause?: unknown }) {
    super(failure.message, options);
    this.code = failure.code;
    this.reason = failure.reason as Reason;
    this.fields = failure.fields;
  }

  toJSON(): Schemas["Failure"] {
    return { code: this.code, reason: this.reason, message: this.message, fields: this.fields };
  }
}

export function clientError(code: string, reason: Reason, message: string, cause?: unknown): OmmaError {
  return new OmmaError({ code, reason, message, fields: [] }, cause ? { cause } : {});
}

export function invalidArgument(message: string): OmmaError {
  return clientError("INVALID_ARGUMENT", "INVALID_ARGUMENT", message);
}

/** Converts an HTTP error response. */
export function errorFromResponse(status: number, body: string): OmmaError {
  try {
    const { error } = JSON.parse(body);
    if (typeof error.code === "string" && Array.isArray(error.fields)) return new OmmaError(error);
  } catch {
    // The body is not an Omma error, so it probably comes from a proxy.
  }
  const code = [429, 502, 503, 504].includes(status) ? "UNAVAILABLE" : "UNKNOWN";
  return clientError(code, status === 413 ? "MESSAGE_TOO_LARGE" : "", `HTTP status ${status}: ${body.slice(0, 200)}`);
}

/** Returns the only result of a batch, or throws its error. */
export function unwrapSingle<T extends { error?: Schemas["Failure"] }>([result]: T[]): T {
  if (!result) throw clientError("INTERNAL", "", "the server's response has no result");
  if (result.error) throw new OmmaError(result.error);
  return result;
}
