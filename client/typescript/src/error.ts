import type { Schemas } from "./types.js";

/** The reasons of the server, and those that only this client gives. Empty for errors of a proxy, or of HTTP itself. */
export type Reason = Schemas["Reason"] | "CONNECTION_FAILED" | "EVENTS_MISSED" | "JOB_STOPPED" | "";

/** Whether the same request may succeed later. */
export function isTemporary(failure?: { code: string }): boolean {
  return ["UNAVAILABLE", "RESOURCE_EXHAUSTED", "ABORTED"].includes(failure?.code ?? "");
}

/** Why a call has failed, after all retries. A write that has run out of time or lost its connection may have taken effect. */
export class OmmaError extends Error {
  override readonly name = "OmmaError";
  /** The name of a gRPC code, such as `NOT_FOUND`. */
  readonly code: string;
  /** A stable name for programs, such as `IMAGE_NOT_FOUND`. */
  readonly reason: Reason;
  /** The fields of the request that are wrong. */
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

export function invalid(message: string): OmmaError {
  return clientError("INVALID_ARGUMENT", "INVALID_ARGUMENT", message);
}

/** The error that an answer stands for. */
export function errorOf(status: number, body: string): OmmaError {
  try {
    const { error } = JSON.parse(body);
    if (typeof error.code === "string" && Array.isArray(error.fields)) return new OmmaError(error);
  } catch {
    // A proxy has answered.
  }
  const code = [429, 502, 503, 504].includes(status) ? "UNAVAILABLE" : "UNKNOWN";
  return clientError(code, status === 413 ? "MESSAGE_TOO_LARGE" : "", `HTTP status ${status}: ${body.slice(0, 200)}`);
}

/** The result of a batch of one. Throws its error. */
export function only<T extends { error?: Schemas["Failure"] }>([result]: T[]): T {
  if (!result) throw clientError("INTERNAL", "", "the server's answer has no result");
  if (result.error) throw new OmmaError(result.error);
  return result;
}
