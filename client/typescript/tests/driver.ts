// Runs the commands of integration-tests/tests/cluster/clients.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Omma, OmmaError } from "../src/index.js";
import { take } from "./server.js";

const omma = new Omma(`https://${process.env.OMMA_ADDRESS}`, { apiKey: process.env.OMMA_API_KEY, timeout: 120_000 });

async function answer(line: string): Promise<object> {
  const { op, collection, ...given } = JSON.parse(line, (key, value) => (key === "picture" ? readFileSync(value) : value));
  const images = omma.collection(collection);
  switch (op) {
    case "create":
      return omma.createCollection(collection, given.dimension && { vector_space: { id: "scenarios", ...given } });
    case "put":
      return images.put({ ...given.image, if_absent: given.if_absent });
    case "upload": {
      const effects: Record<string, unknown> = {};
      const { stored } = await images.ingest(given.images, { onResult: ({ id, effect }) => (effects[id] = effect) });
      return { effects, count: stored };
    }
    case "get":
      return (await images.get(given.id)) ?? { error: "IMAGE_NOT_FOUND" };
    case "update":
      if (!given.if_match) delete given.if_match;
      return images.update(given);
    case "delete":
      return { deleted_count: await images.delete(given.ids) };
    case "search": {
      const { pages, filter: text, parameters, ...query } = given;
      const hits = await take(images.hits({ ...query, filter: { text, parameters } }), pages * query.k);
      return { ids: hits.map((hit) => hit.id) };
    }
    case "list":
      return { ids: (await take(images.list(given))).map((image) => image.id) };
    case "events": {
      const events = await take(images.events(given.subscription, { cursor: given.cursor }), given.count);
      return { ids: events.map((event) => event.image_id), cursor: events.at(-1)?.cursor };
    }
    default:
      throw new Error(`unknown command ${op}`);
  }
}

for await (const line of createInterface(process.stdin)) {
  try {
    console.log(JSON.stringify(await answer(line)));
  } catch (error) {
    if (!(error instanceof OmmaError)) throw error;
    console.log(JSON.stringify({ error: error.reason, message: error.message }));
  }
}
