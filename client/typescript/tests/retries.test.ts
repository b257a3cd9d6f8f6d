// Tests retries with a mock server, because a real server cannot produce these failures on demand.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Omma } from "../src/index.js";
import { splitIntoBatches, upsertBatch } from "../src/ingest.js";
import { take } from "./server.js";

type Handler = (init: RequestInit) => Response | Promise<Response>;

const busy = { code: "RESOURCE_EXHAUSTED", reason: "OVERLOADED", message: "busy", fields: [] };
const images = ["a", "b", "c"].map((id) => ({ id, embedding: [1, 0] }));
const results = (count: number) =>
  images.map(({ id }, i) => (i < count ? { id, effect: "created" as const } : { id, error: busy }));
const acceptFirst = (count: number) => () => Response.json({ results: results(count) });
const failToConnect: Handler = () => Promise.reject(new TypeError("fetch failed"));
const hang: Handler = ({ signal }) => new Promise((_, reject) => signal?.addEventListener("abort", reject));
const retryLater: Handler = () => Response.json({ error: busy }, { status: 429, headers: { "Retry-After": "3600" } });

/** Returns a collection whose mock server uses these handlers in order, and then repeats the last one. */
function mockCollection(...handlers: Handler[]) {
  const requestHeaders: Headers[] = [];
  const fetch = async (_: string, init: RequestInit) => {
    requestHeaders.push(new Headers(init.headers));
    const handler = handlers[Math.min(requestHeaders.length, handlers.length) - 1];
    return (handler as Handler)(init);
  };
  return { requestHeaders, shop: new Omma(undefined, { fetch, apiKey: () => `key${requestHeaders.length}` }).collection("shop") };
}

test("a write keeps its request ID through each kind of retry, and the next write has another", async () => {
  const breakBody = () => new Response(new ReadableStream({ pull: (stream) => stream.error(new TypeError("terminated")) }));
  const { shop, requestHeaders } = mockCollection(
    failToConnect,
    breakBody,
    () => new Response("Bad Gateway", { status: 502 }),
    acceptFirst(1),
    acceptFirst(3),
  );
  assert.deepEqual(await shop.upsertMany(images), results(3));
  await shop.upsertMany(images);
  const ids = requestHeaders.map((headers) => headers.get("Idempotency-Key"));
  assert.deepEqual(
    ids.map((id) => ids.indexOf(id)),
    [0, 0, 0, 0, 0, 5],
  );
  assert.equal(requestHeaders[4]?.get("Authorization"), "Bearer key4");
  assert.ok(Number.parseInt(requestHeaders[4]?.get("Grpc-Timeout") ?? "", 10) < 29_500);
});

test("a batch returns partial results when retries are exhausted", async () => {
  assert.deepEqual(await mockCollection(acceptFirst(1), retryLater).shop.upsertMany(images), results(1));
});

test("there is no retry after a permanent error, or before Retry-After", async () => {
  for (const handler of [retryLater, () => new Response("", { status: 500 })]) {
    const { shop, requestHeaders } = mockCollection(handler);
    await assert.rejects(shop.info(), { name: "OmmaError" });
    assert.equal(requestHeaders.length, 1);
  }
});

test("a wrong address fails fast", async () => {
  const { shop, requestHeaders } = mockCollection(failToConnect);
  await assert.rejects(shop.info(), { reason: "CONNECTION_FAILED", message: /127.0.0.1:8080/ });
  assert.equal(requestHeaders.length, 5);
});

test("a timeout and a signal each abort a request", async () => {
  await assert.rejects(mockCollection(hang).shop.info({ timeout: 20 }), { reason: "DEADLINE_EXCEEDED" });
  for (const handler of [hang, retryLater]) {
    const options = { timeout: 7_200_000, signal: AbortSignal.timeout(20) };
    await assert.rejects(mockCollection(handler).shop.info(options), { name: "TimeoutError" });
  }
});

test("an upload retries while it makes progress", async () => {
  for (const steps of [
    [1, 2, 3],
    [1, 2, 2],
  ]) {
    const ids: string[] = [];
    assert.deepEqual(await upsertBatch(images, async (_, id) => results(steps[ids.push(id) - 1] ?? 0)), results(steps[2] ?? 0));
    assert.deepEqual(ids, [ids[0], ids[0], ids[0]]);
  }
});

test("batches are limited in bytes", async () => {
  const largeImages = [9, 3, 3, 3].map((mib, i) => ({ id: `${i}`, content: new ArrayBuffer(mib << 20) }));
  assert.deepEqual(
    (await take(splitIntoBatches(largeImages))).map((batch) => batch.length),
    [1, 2, 1],
  );
});

test("a batch has more embeddings than files", async () => {
  const sizes = async (image: object) =>
    (await take(splitIntoBatches(Array(260).fill({ id: "a", ...image })))).map((batch) => batch.length);
  assert.deepEqual(await sizes({ embedding: new Float32Array(768) }), [256, 4]);
  assert.deepEqual(await sizes({ content: new ArrayBuffer(1) }), [64, 64, 64, 64, 4]);
});

test("a paused source does not hold back images", async () => {
  async function* source() {
    yield* images;
    await new Promise(() => {});
  }
  assert.deepEqual(await take(splitIntoBatches(source()), 1), [images]);
});

test("a missing or rounded external version is not sent", async () => {
  const { shop } = mockCollection();
  for (const version of [2 ** 53, undefined as never]) {
    await assert.rejects(shop.upsert({ id: "a", embedding: [1], external_version: version }), /external version/);
    await assert.rejects(shop.deleteVersioned({ a: version }), /external version/);
  }
});

test("images that did not fit into a response are fetched", async () => {
  const first = () => Response.json({ images: [{ id: "a" }], remaining_ids: ["b"] });
  const { shop } = mockCollection(first, () => Response.json({ images: [{ id: "b" }] }));
  assert.deepEqual(await shop.getMany(["a", "b"]), [{ id: "a" }, { id: "b" }]);
});

test("missed events and failed jobs are reported", async (t) => {
  const { shop } = mockCollection(() => Response.json({ events: [{}], cursor: "c", missed: true }));
  await assert.rejects(take(shop.events("s"), 1), { reason: "EVENTS_MISSED" });
  const onMissed = t.mock.fn();
  await take(shop.events("s", {}, { onMissed }), 1);
  assert.equal(onMissed.mock.callCount(), 1);
  const omma = new Omma(undefined, { fetch: async () => Response.json({ state: "failed", last_error: "no disk" }) });
  await assert.rejects(omma.waitForJob(1), { reason: "JOB_STOPPED", message: /no disk/ });
});

test("an update with an undefined value or an empty ETag is not sent", async () => {
  const { shop, requestHeaders } = mockCollection();
  await assert.rejects(shop.update({ id: "a", set: { price: undefined as never } }), /set.price is undefined/);
  await assert.rejects(shop.update({ id: "a", set: { price: 1 }, if_match: "" }), /if_match is empty/);
  await assert.rejects(shop.update({ id: "a", set: { price: 1 }, if_match: undefined as never }), /if_match is empty/);
  assert.equal(requestHeaders.length, 0);
});
