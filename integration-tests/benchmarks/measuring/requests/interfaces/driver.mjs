// Times requests through the TypeScript client. The argument is the server's URL, and drivers.py describes the protocol.
import { readFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { Omma } from "../../../../../client/typescript/dist/src/index.js";

/** Makes one request, and returns a true value if it has written or found something. */
async function send(images, round, { kind, ids, file, text, embeddings, limit }) {
  switch (kind) {
    case "upsert_file":
      return images.upsert({ id: ids[0], content: await readFile(file) });
    case "upsert_embeddings": {
      const results = await images.upsertMany(ids.map((id, i) => ({ id, embedding: embeddings[i] })));
      return results.every((result) => !result.error);
    }
    case "search_text":
      return (await images.search({ text, k: limit })).hits.length;
    case "search_file":
      return (await images.search({ image: await readFile(file), k: limit })).hits.length;
    case "search_embedding":
      return (await images.search({ embedding: embeddings[0], k: limit })).hits.length;
    case "get":
      return images.get(ids[0]);
    case "list":
      // The first item fetches a whole page.
      return (await images.list({ page_size: limit }).next()).value;
    case "count":
      return (await images.count({ filter: round.filter })).image_count;
    case "update":
      return images.update({ id: ids[0], set: { [round.attribute]: 1 } });
    case "delete":
      return images.delete(ids);
    default:
      throw new Error(`unknown kind ${kind}`);
  }
}

async function run(omma, round) {
  const images = omma.collection(round.collection);
  const pending = round.calls.values();
  const latencies = [];
  const runClient = async () => {
    for (const call of pending) {
      const sent = performance.now();
      if (!(await send(images, round, call))) throw new Error(`${call.kind} had no effect, or found nothing`);
      latencies.push((performance.now() - sent) / 1000);
    }
  };

  const cpuBefore = process.cpuUsage();
  const start = performance.now();
  await Promise.all(Array.from({ length: round.clients }, runClient));
  const { user, system } = process.cpuUsage(cpuBefore);
  return { latencies, seconds: (performance.now() - start) / 1000, cpu_seconds: (user + system) / 1e6 };
}

const omma = new Omma(process.argv[2]);
for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await run(omma, JSON.parse(line))));
}
