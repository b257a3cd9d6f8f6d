// Tests the built package in Chromium, with cross-origin requests.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { after, test } from "node:test";
import { chromium } from "playwright-core";
import { Omma } from "../src/index.js";
import { listen, photo, serve } from "./server.js";

const imports = { omma: "/dist/src/index.js", "openapi-fetch": "/node_modules/openapi-fetch/dist/index.mjs" };
const site = createServer(async ({ url = "" }, response) => {
  const isScript = url.endsWith("js");
  response.setHeader("Content-Type", isScript ? "text/javascript" : "text/html");
  response.end(
    isScript ? await readFile(`.${url}`) : `<script type="importmap">${JSON.stringify({ imports })}</script><input type="file">`,
  );
});
const port = (await listen(site)).split(":")[1];
const server = await serve(`--coordinator-flag=http-origin=http://shop.test:${port}`);
const args = ["--no-proxy-server", "--host-resolver-rules=MAP *.test 127.0.0.1"];
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
const page = await browser.newPage();
page.setDefaultTimeout(120_000);
after(() => Promise.all([browser.close(), server.stop(), site.close()]));

test("an allowed origin can upload, search, display thumbnails, and read events and errors", async () => {
  await page.goto(`http://shop.test:${port}`);
  await page.setInputFiles("input", { name: "cat.jpg", mimeType: "image/jpeg", buffer: await photo("cat") });
  const result = await page.evaluate(async (url) => {
    const { Omma, where } = await import("omma");
    const omma = new Omma(url, { apiKey: "any", timeout: 120_000 });
    const shop = await omma.createCollection("shop");
    const file = document.querySelector("input")?.files?.[0];
    await shop.subscribe("cheap", { filter: "price < 10" });
    await shop.ingest(["a", "b"].map((id) => ({ id, content: file, attributes: { price: 20 } })));
    const event = shop.events("cheap").next();
    await shop.update({ id: "b", set: { price: 5 } });
    const { hits } = await shop.search({ image: file, filter: where`price < ${10}`, include_thumbnail: true });
    await Object.assign(new Image(), { src: `data:image/jpeg;base64,${hits[0]?.thumbnail}` }).decode();
    const params = { path: { collection: "shop", id: "a" }, header: { "If-Match": `"${(await shop.get("b"))?.etag}"` } };
    const reason = await omma.api.DELETE("/v1/collections/{collection}/images/{id}", { params }).catch((error) => error.reason);
    return { hits: hits.map((hit) => hit.id), event: (await event).value.image_id, reason };
  }, server.url);
  assert.deepEqual(result, { hits: ["b"], event: "b", reason: "IMAGE_CHANGED" });
});

test("another origin is rejected, and the error names the flag that allows it", async () => {
  await page.goto(`http://other.test:${port}`);
  const creation = page.evaluate(async (url) => new (await import("omma")).Omma(url).createCollection("other"), server.url);
  await assert.rejects(creation, /--http-origin http:\/\/other.test/);
  await assert.rejects(new Omma(server.url).collection("other").info(), { reason: "COLLECTION_NOT_FOUND" });
});
