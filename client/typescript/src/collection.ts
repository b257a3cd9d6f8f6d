import { clientError, only } from "./error.js";
import { batches, store } from "./ingest.js";
import { toJson } from "./json.js";
import { type Api, type CallOptions, data, pages, type ReadOptions, type Transport, type WriteOptions } from "./transport.js";
import type { AttributeUpdate, Body, EventQuery, Hit, Image, Job, NewImage, WriteResult, Query, Schemas } from "./types.js";

const PATH = "/v1/collections/{collection}";
const SUBSCRIPTION = `${PATH}/subscriptions/{subscription}` as const;

type Parts = Omit<Body<"BatchGetImages">, "ids">;

/** The images of a collection. Ids travel in bodies, because a path cannot have each of them. */
export class Collection {
  readonly name: string;
  readonly #transport: Transport;
  readonly #api: Api;

  constructor(transport: Transport, name: string) {
    this.name = name;
    this.#transport = transport;
    this.#api = transport.api;
  }

  #call(options: WriteOptions = {}) {
    return { params: { path: { collection: this.name } }, fetch: this.#transport.fetcher(options) };
  }

  #read(options: ReadOptions = {}) {
    const { params, fetch } = this.#call(options);
    return { params: { ...params, query: { consistency: options.consistency } }, fetch };
  }

  /** Its settings, fields and sizes. */
  info(options?: CallOptions): Promise<Schemas["Collection"]> {
    return data(this.#api.GET(PATH, this.#call(options)));
  }

  /** Stores an image, or replaces the one with its id. The next search can find it. */
  async put(image: NewImage, options?: WriteOptions): Promise<WriteResult> {
    return only(await this.putMany([image], options));
  }

  /** Stores 1 to 256 images. The results have the same order, and each an `effect` or an `error`. */
  async putMany(images: readonly NewImage[], options?: WriteOptions): Promise<WriteResult[]> {
    return (await data(this.#api.POST(`${PATH}/images`, { ...this.#call(options), body: await toJson({ images }) }))).results;
  }

  /**
   * Stores any number of images, which it reads in batches of up to 64. A bad image fails alone, and is in `failed`. It goes on after
   * a broken connection, and throws if the server does not answer for `timeout`. `onResult` gets each result, in order.
   */
  async ingest(
    images: Iterable<NewImage> | AsyncIterable<NewImage>,
    options: CallOptions & { onResult?: (result: WriteResult) => void } = {},
  ): Promise<{ stored: number; failed: WriteResult[] }> {
    const report = { stored: 0, failed: [] as WriteResult[] };
    for await (const batch of batches(images)) {
      for (const result of await store(batch, (some, requestId) => this.putMany(some, { ...options, requestId }))) {
        if (result.error) report.failed.push(result);
        else report.stored++;
        options.onResult?.(result);
      }
    }
    return report;
  }

  /** Sets and removes attributes of an image. `IMAGE_NOT_FOUND`, or with a condition `IMAGE_CHANGED` or `CONDITION_NOT_MET`. */
  async update(update: AttributeUpdate, options?: WriteOptions): Promise<WriteResult> {
    return only(await this.updateMany([update], options));
  }

  /** Makes 1 to 1000 updates. The results have the same order, and each an `effect` or an `error`. */
  async updateMany(updates: readonly AttributeUpdate[], options?: WriteOptions): Promise<WriteResult[]> {
    return (await data(this.#api.POST(`${PATH}/update`, { ...this.#call(options), body: await toJson({ updates }) }))).results;
  }

  /** Starts a job that updates the images that satisfy a filter: see `Omma.waitForJob`. */
  async updateMatching(request: Body<"UpdateMatchingImages">, options?: WriteOptions): Promise<Job> {
    return (await data(this.#api.POST(`${PATH}/update-matching`, { ...this.#call(options), body: await toJson(request) })))
      .job as Job;
  }

  /** Deletes 1 to 1000 images, and returns how many of them there were. */
  async delete(ids: readonly string[], options?: WriteOptions): Promise<number> {
    return (await data(this.#api.POST(`${PATH}/delete`, { ...this.#call(options), body: await toJson({ ids }) }))).deleted_count;
  }

  /** Starts a job that deletes the images that satisfy a filter: see `Omma.waitForJob`. */
  async deleteMatching(request: Body<"DeleteMatchingImages">, options?: WriteOptions): Promise<Job> {
    return (await data(this.#api.POST(`${PATH}/delete-matching`, { ...this.#call(options), body: await toJson(request) })))
      .job as Job;
  }

  /** The image with this id, if there is one. */
  async get(id: string, parts?: Parts, options?: ReadOptions): Promise<Image | undefined> {
    return (await this.getMany([id], parts, options))[0];
  }

  /** Those of up to 1000 images that exist, in the same order. */
  async getMany(ids: readonly string[], parts?: Parts, options?: ReadOptions): Promise<Image[]> {
    if (ids.length === 0) return [];
    const answer = await data(this.#api.POST(`${PATH}/get`, { ...this.#read(options), body: await toJson({ ...parts, ids }) }));
    return [...answer.images, ...(await this.getMany(answer.remaining_ids ?? [], parts, options))];
  }

  /** All images, or those that satisfy a filter; by default in the order of their ids. */
  async *list(request: Body<"ListImagesByBody"> = {}, options?: ReadOptions): AsyncGenerator<Image> {
    const read = async (page_token: string) =>
      data(this.#api.POST(`${PATH}/list`, { ...this.#read(options), body: await toJson({ ...request, page_token }) }));
    for await (const page of pages(read, request.page_token)) yield* page.images;
  }

  /** Counts images, in total and for each value of some attributes. */
  async count(request: Body<"CountImagesByBody"> = {}, options?: ReadOptions): Promise<Schemas["CountImagesResponse"]> {
    return data(this.#api.POST(`${PATH}/count`, { ...this.#read(options), body: await toJson(request) }));
  }

  /**
   * A page of `k` hits, the best first; fewer if it is `truncated` at 4 MiB. For the next page, repeat the query with this one's
   * `next_page_token` as `page_token`. That is empty after the last page.
   */
  async search(query: Query, options?: ReadOptions): Promise<Schemas["SearchResponse"]> {
    return data(this.#api.POST(`${PATH}/search`, { ...this.#read(options), body: await toJson<Schemas["Query"]>(query) }));
  }

  /** The hits of page after page, until you leave the loop. `INVALID_ARGUMENT` beyond 10,000 hits. */
  async *hits(query: Query, options?: ReadOptions): AsyncGenerator<Hit> {
    for await (const page of pages((page_token) => this.search({ ...query, page_token }, options), query.page_token))
      yield* page.hits;
  }

  /** A page of hits for somebody who has liked some images, and disliked others. */
  async recommend(request: Body<"Recommend">, options?: ReadOptions): Promise<Schemas["RecommendResponse"]> {
    return data(this.#api.POST(`${PATH}/recommend`, { ...this.#read(options), body: await toJson(request) }));
  }

  /** The embeddings of 1 to 64 pictures or texts, each with its own outcome. Stores nothing. */
  async embed(request: Body<"Embed">, options?: CallOptions): Promise<Schemas["EmbedResponse"]> {
    return data(this.#api.POST(`${PATH}/embed`, { ...this.#call(options), body: await toJson(request) }));
  }

  /** Stores a query. From then on, each write of a matching image makes one event. `SUBSCRIPTION_EXISTS` if the name is taken. */
  async subscribe(
    subscription: string,
    query: Body<"CreateSubscription">,
    options?: WriteOptions,
  ): Promise<Schemas["Subscription"]> {
    const params = { path: { collection: this.name, subscription } };
    return data(this.#api.PUT(SUBSCRIPTION, { ...this.#call(options), params, body: await toJson(query) }));
  }

  /** Deletes a subscription and its events. */
  async unsubscribe(subscription: string, options?: WriteOptions): Promise<void> {
    await this.#api.DELETE(SUBSCRIPTION, { ...this.#call(options), params: { path: { collection: this.name, subscription } } });
  }

  /**
   * The events after `cursor`, or all that are kept, and then each new one. It goes on after an outage that is shorter than
   * `timeout`. If events after the cursor are not kept any more, it calls `onMissed`, or else throws `EVENTS_MISSED`.
   */
  async *events(
    subscription: string,
    from: EventQuery = {},
    options: CallOptions & { onMissed?: () => void } = {},
  ): AsyncGenerator<Schemas["Event"]> {
    const path = { collection: this.name, subscription };
    // The first call does not wait, so that a retry has a cursor.
    let query = { ...from, wait: 0 };
    for (;;) {
      // Both the attempt before an outage and the one after it may wait.
      const timeout = (options.timeout ?? this.#transport.timeout) + 2000 * query.wait;
      const page = await data(
        this.#api.GET(`${SUBSCRIPTION}/events`, { ...this.#call({ ...options, timeout }), params: { path, query } }),
      );
      if (page.missed) {
        if (!options.onMissed)
          throw clientError("OUT_OF_RANGE", "EVENTS_MISSED", "some events are not kept any more: pass onMissed to go on");
        options.onMissed();
      }
      yield* page.events;
      query = { ...from, cursor: page.cursor, wait: 10 };
    }
  }
}
