import { invalidArgument } from "./error.js";
import type { Input } from "./types.js";

const BASE64_CHUNK_BYTES = 8192;

/**
 * Converts a request to the JSON format of the REST API. Rejects values that would be serialized as `null` or `{}`.
 */
export async function toJson<T>(input: NoInfer<Input<T>>): Promise<T> {
  return (await convert(input, "the request")) as T;
}

/** Converts a value recursively. `name` is the key under which the value appears in its parent object. */
async function convert(value: unknown, name: string): Promise<unknown> {
  if (typeof value === "bigint") throw invalidArgument(`${name} is a BigInt: use a number or a string`);
  if (typeof value === "number" && !Number.isFinite(value)) throw invalidArgument(`${name} is ${value}`);
  if (typeof value !== "object" || value === null) return value;

  if (value instanceof Date) return { time: isoString(value, name) };
  // The origin of a decay is always a timestamp, so it lacks the wrapper that marks an attribute value as one.
  if (name === "time_decay" && "origin" in value && value.origin instanceof Date) {
    return convert({ ...value, origin: isoString(value.origin, "origin") }, name);
  }
  if (value instanceof Blob) return base64(new Uint8Array(await value.arrayBuffer()));
  if (value instanceof ArrayBuffer) return base64(new Uint8Array(value));
  if (value instanceof Uint8Array) return base64(value);
  if (Array.isArray(value) || ArrayBuffer.isView(value)) {
    const items = Array.from(value as unknown[]);
    // Fast path for embeddings, which avoids a promise for each number.
    return items.every(Number.isFinite) ? items : Promise.all(items.map((item) => convert(item, name)));
  }
  if (Symbol.iterator in value || value instanceof Promise) {
    throw invalidArgument(`${name} is a ${value.constructor.name}: use a plain object, an array or bytes`);
  }

  // `set` holds the attributes that an update assigns. JSON would silently drop those whose value is undefined.
  const undefinedEntry = name === "set" && Object.entries(value).find(([, item]) => item === undefined);
  if (undefinedEntry) throw invalidArgument(`set.${undefinedEntry[0]} is undefined: leave it out, or name it in remove`);

  // Inside `set` and `attributes`, all keys are user-defined attribute names.
  if (name !== "set" && name !== "attributes") checkPreconditions(value);
  return Object.fromEntries(await Promise.all(Object.entries(value).map(async ([key, item]) => [key, await convert(item, key)])));
}

function checkPreconditions(write: object): void {
  if ("if_match" in write && !write.if_match)
    throw invalidArgument("if_match is empty, which would make the write unconditional");
  if ("external_version" in write) checkExternalVersion(write.external_version);
}

/** Rejects a missing version, which would make a write unconditional, and one that JavaScript may have rounded. */
export function checkExternalVersion(version: unknown): void {
  if (!Number.isSafeInteger(version)) {
    throw invalidArgument(`an external version must be a whole number below 2^53, not ${version} (${typeof version})`);
  }
}

function isoString(date: Date, name: string): string {
  if (Number.isNaN(date.getTime())) throw invalidArgument(`${name} is an invalid date`);
  return date.toISOString();
}

function base64(bytes: Uint8Array): string {
  if (globalThis.Buffer) return globalThis.Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
  let text = "";
  // Convert in chunks, because the number of function arguments is limited.
  for (let offset = 0; offset < bytes.length; offset += BASE64_CHUNK_BYTES)
    text += String.fromCharCode(...bytes.subarray(offset, offset + BASE64_CHUNK_BYTES));
  return btoa(text);
}
