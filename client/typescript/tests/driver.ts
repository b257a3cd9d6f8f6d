// The driver for the scenarios in integration-tests/tests/cluster/clients.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { type NewImage, Omma, OmmaError } from "../src/index.js";
import { take } from "./server.js";

const omma = new Omma(`https://${process.env.OMMA_ADDRESS}`, { apiKey: process.env.OMMA_API_KEY, timeout: 120_000 });

/** Converts an image in a command to the format of the REST API. */
function toNewImage({ file: content, ...image }: NewImage & { file?: Buffer }): NewImage {
  return { ...image, content };
}

async function execute(line: string): Promise<object> {
  const { op, collection, ...args } = JSON.parse(line, (key, value) => (key === "file" ? readFileSync(value) : value));
  const images = omma.collection(collection);
  switch (op) {
    case "create":
      return omma.createCollection(collection, args.dimension && { vector_space: { id: "scenarios", ...args } });
    case "upsert":
      return images.upsert({ ...toNewImage(args.image), if_absent: args.if_absent });
    case "upload": {
      const effects: Record<string, unknown> = {};
      const { stored } = await images.ingest(args.images.map(toNewImage), {
        onResult: ({ id, effect }) => (effects[id] = effect),
      });
      return { effects, count: stored };
    }
    case "get":
      return (await images.get(args.id)) ?? { error: "IMAGE_NOT_FOUND" };
    case "update":
      if (!args.if_match) delete args.if_match;
      return images.update(args);
    case "delete":
      return { deleted_count: await images.delete(args.ids) };
    case "search": {
      const { pages, filter: text, parameters, file: image, ...query } = args;
      const hits = await take(images.hits({ ...query, image, filter: { text, parameters } }), pages * query.k);
      return { ids: hits.map((hit) => hit.id) };
    }
    case "list":
      return { ids: (await take(images.list(args))).map((image) => image.id) };
    case "events": {
      const events = await take(images.events(args.subscription, { cursor: args.cursor }), args.count);
      return { ids: events.map((event) => event.image_id), cursor: events.at(-1)?.cursor };
    }
    default:
      throw new Error(`unknown command ${op}`);
  }
}

for await (const line of createInterface(process.stdin)) {
  try {
    console.log(JSON.stringify(await execute(line)));
  } catch (error) {
    if (!(error instanceof OmmaError)) throw error;
    console.log(JSON.stringify({ error: error.reason, message: error.message }));
  }
}
