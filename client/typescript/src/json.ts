import { invalid } from "./error.js";
import type { Input } from "./types.js";

/** Gives a request the form of the REST API. Refuses what `JSON.stringify` would turn into `null` or `{}`. */
export async function toJson<T>(input: NoInfer<Input<T>>): Promise<T> {
  return (await convert(input, "the request")) as T;
}

async function convert(value: unknown, name: string): Promise<unknown> {
  if (typeof value === "bigint") throw invalid(`${name} is a BigInt: use a number, or a text`);
  if (typeof value === "number" && !Number.isFinite(value)) throw invalid(`${name} is ${value}`);
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Date) {
    if (Number.isNaN(value.getTime())) throw invalid(`${name} is an invalid date`);
    return { time: value.toISOString() };
  }
  if (value instanceof Blob) return base64(new Uint8Array(await value.arrayBuffer()));
  if (value instanceof ArrayBuffer) return base64(new Uint8Array(value));
  if (value instanceof Uint8Array) return base64(value);
  if (Array.isArray(value) || ArrayBuffer.isView(value)) {
    const items = Array.from(value as unknown[]);
    // An embedding is spared a promise for each number.
    return items.every(Number.isFinite) ? items : Promise.all(items.map((item) => convert(item, name)));
  }
  if (Symbol.iterator in value || value instanceof Promise) {
    throw invalid(`${name} is a ${value.constructor.name}: use a plain object, an array or bytes`);
  }
  const unset = name === "set" && Object.entries(value).find(([, item]) => item === undefined);
  if (unset) throw invalid(`set.${unset[0]} is undefined: leave it out, or name it in remove`);
  if (name !== "set" && name !== "attributes" && "if_match" in value && !value.if_match) {
    throw invalid("if_match is empty, which would be no condition");
  }
  return Object.fromEntries(await Promise.all(Object.entries(value).map(async ([key, item]) => [key, await convert(item, key)])));
}

function base64(bytes: Uint8Array): string {
  if (globalThis.Buffer) return globalThis.Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
  let text = "";
  // A call takes a limited number of arguments.
  for (let at = 0; at < bytes.length; at += 8192) text += String.fromCharCode(...bytes.subarray(at, at + 8192));
  return btoa(text);
}
