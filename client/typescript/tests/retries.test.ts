// Answers that a real server does not give on request.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Omma } from "../src/index.js";
import { batches, store } from "../src/ingest.js";
import { take } from "./server.js";

type Answer = (init: RequestInit) => Response | Promise<Response>;

const busy = { code: "RESOURCE_EXHAUSTED", reason: "OVERLOADED", message: "busy", fields: [] };
const images = ["a", "b", "c"].map((id) => ({ id, embedding: [1, 0] }));
const results = (done: number) =>
  images.map(({ id }, i) => (i < done ? { id, effect: "created" as const } : { id, error: busy }));
const stored = (done: number) => () => Response.json({ results: results(done) });
const refused: Answer = () => Promise.reject(new TypeError("fetch failed"));
const silent: Answer = ({ signal }) => new Promise((_, reject) => signal?.addEventListener("abort", reject));
const later: Answer = () => Response.json({ error: busy }, { status: 429, headers: { "Retry-After": "3600" } });

/** A collection whose server gives these answers, and the last one for ever. */
function answering(...answers: Answer[]) {
  const sent: Headers[] = [];
  const fetch = async (_: string, init: RequestInit) => {
    const answer = answers[Math.min(sent.push(new Headers(init.headers)), answers.length) - 1];
    return (answer as Answer)(init);
  };
  return { sent, shop: new Omma(undefined, { fetch, apiKey: () => `key${sent.length}` }).collection("shop") };
}

test("a write keeps its request id through each kind of retry, and the next write has another", async () => {
  const broken = () => new Response(new ReadableStream({ pull: (stream) => stream.error(new TypeError("terminated")) }));
  const { shop, sent } = answering(refused, broken, () => new Response("Bad Gateway", { status: 502 }), stored(1), stored(3));
  assert.deepEqual(await shop.putMany(images), results(3));
  await shop.putMany(images);
  const ids = sent.map((headers) => headers.get("Idempotency-Key"));
  assert.deepEqual(
    ids.map((id) => ids.indexOf(id)),
    [0, 0, 0, 0, 0, 5],
  );
  assert.equal(sent[4]?.get("Authorization"), "Bearer key4");
  assert.ok(Number.parseInt(sent[4]?.get("Grpc-Timeout") ?? "", 10) < 29_500);
});

test("when retries end, a batch still says what is stored", async () => {
  assert.deepEqual(await answering(stored(1), later).shop.putMany(images), results(1));
});

test("there is no retry after a lasting error, or before Retry-After", async () => {
  for (const answer of [later, () => new Response("", { status: 500 })]) {
    const { shop, sent } = answering(answer);
    await assert.rejects(shop.info(), { name: "OmmaError" });
    assert.equal(sent.length, 1);
  }
});

test("a wrong address is given up early", async () => {
  const { shop, sent } = answering(refused);
  await assert.rejects(shop.info(), { reason: "CONNECTION_FAILED", message: /127.0.0.1:8080/ });
  assert.equal(sent.length, 5);
});

test("a timeout and a signal each end a call", async () => {
  await assert.rejects(answering(silent).shop.info({ timeout: 20 }), { reason: "DEADLINE_EXCEEDED" });
  for (const answer of [silent, later]) {
    const options = { timeout: 7_200_000, signal: AbortSignal.timeout(20) };
    await assert.rejects(answering(answer).shop.info(options), { name: "TimeoutError" });
  }
});

test("an upload goes on while it makes progress", async () => {
  for (const steps of [
    [1, 2, 3],
    [1, 2, 2],
  ]) {
    const ids: string[] = [];
    assert.deepEqual(await store(images, async (_, id) => results(steps[ids.push(id) - 1] ?? 0)), results(steps[2] ?? 0));
    assert.deepEqual(ids, [ids[0], ids[0], ids[0]]);
  }
});

test("batches are limited in bytes", async () => {
  const pictures = [9, 3, 3, 3].map((mib, i) => ({ id: `${i}`, picture: new ArrayBuffer(mib << 20) }));
  assert.deepEqual(
    (await take(batches(pictures))).map((batch) => batch.length),
    [1, 2, 1],
  );
});

test("images that did not fit into an answer are fetched", async () => {
  const first = () => Response.json({ images: [{ id: "a" }], remaining_ids: ["b"] });
  const { shop } = answering(first, () => Response.json({ images: [{ id: "b" }] }));
  assert.deepEqual(await shop.getMany(["a", "b"]), [{ id: "a" }, { id: "b" }]);
});

test("missed events and failed jobs are not passed over", async (t) => {
  const { shop } = answering(() => Response.json({ events: [{}], cursor: "c", missed: true }));
  await assert.rejects(take(shop.events("s"), 1), { reason: "EVENTS_MISSED" });
  const onMissed = t.mock.fn();
  await take(shop.events("s", {}, { onMissed }), 1);
  assert.equal(onMissed.mock.callCount(), 1);
  const omma = new Omma(undefined, { fetch: async () => Response.json({ state: "failed", last_error: "no disk" }) });
  await assert.rejects(omma.waitForJob(1), { reason: "JOB_STOPPED", message: /no disk/ });
});

test("an update that has lost a value or its etag is not sent", async () => {
  const { shop, sent } = answering();
  await assert.rejects(shop.update({ id: "a", set: { price: undefined as never } }), /set.price is undefined/);
  await assert.rejects(shop.update({ id: "a", set: { price: 1 }, if_match: "" }), /if_match is empty/);
  await assert.rejects(shop.update({ id: "a", set: { price: 1 }, if_match: undefined as never }), /if_match is empty/);
  assert.equal(sent.length, 0);
});
