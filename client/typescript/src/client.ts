import { Collection } from "./collection.js";
import { clientError } from "./error.js";
import { toJson } from "./json.js";
import {
  type Api,
  type CallOptions,
  type ClientOptions,
  paginate,
  responseBody,
  sleep,
  Transport,
  type WriteOptions,
} from "./transport.js";
import type { Body, Job, Schemas } from "./types.js";

const JOB_POLL_INTERVAL_MS = 500;

/** A client for an Omma cluster. It does not need to be closed. Methods throw an `OmmaError` if retries fail. */
export class Omma {
  /** Typed access to the REST API, with this client's API key, retries and error handling. */
  readonly api: Api;
  readonly #transport: Transport;

  /** `url` is the server's HTTP address, and may include a reverse proxy's path prefix. */
  constructor(url = "http://127.0.0.1:8080", options: ClientOptions = {}) {
    this.#transport = new Transport(url, options);
    this.api = this.#transport.api;
  }

  /** Returns the collection with this name or alias, without sending a request. */
  collection(name: string): Collection {
    return new Collection(this.#transport, name);
  }

  /** Creates a collection, by default with the cluster's model. Throws `COLLECTION_EXISTS` if the name is taken. */
  async createCollection(
    collection: string,
    settings: Body<"CreateCollection"> = {},
    options?: WriteOptions,
  ): Promise<Collection> {
    const fetch = this.#transport.fetcher(options);
    await this.api.PUT("/v1/collections/{collection}", { params: { path: { collection } }, body: await toJson(settings), fetch });
    return this.collection(collection);
  }

  /** Deletes a collection. Unless `purge` is set, `undeleteCollection` can recover it, by default for 7 days. */
  async deleteCollection(collection: string, options?: WriteOptions & { purge?: boolean }): Promise<void> {
    await this.api.DELETE("/v1/collections/{collection}", {
      params: { path: { collection }, query: { purge: options?.purge ?? false } },
      fetch: this.#transport.fetcher(options),
    });
  }

  /** Returns the collections that can be undeleted. */
  async deletedCollections(options?: CallOptions): Promise<Schemas["DeletedCollection"][]> {
    const fetch = this.#transport.fetcher(options);
    const response = await responseBody(this.api.GET("/v1/deleted-collections", { fetch }));
    return response.collections;
  }

  /** Recovers a deleted collection. Set `new_name` if its name is taken, and `uid` if several deleted ones have it. */
  async undeleteCollection(
    collection: string,
    body: Body<"UndeleteCollection"> = {},
    options?: WriteOptions,
  ): Promise<Collection> {
    await this.api.POST("/v1/deleted-collections/{collection}/undelete", {
      params: { path: { collection } },
      body: await toJson(body),
      fetch: this.#transport.fetcher(options),
    });
    return this.collection(body.new_name || collection);
  }

  /** Permanently removes the data of a deleted collection. Set `uid` if several have this name. */
  async purgeCollection(collection: string, options?: WriteOptions & { uid?: number }): Promise<void> {
    await this.api.DELETE("/v1/deleted-collections/{collection}", {
      params: { path: { collection }, query: { uid: options?.uid ?? 0 } },
      fetch: this.#transport.fetcher(options),
    });
  }

  /** Yields all collections that the API key has access to. */
  async *collections(options?: CallOptions): AsyncGenerator<Schemas["Collection"]> {
    const fetch = this.#transport.fetcher(options);
    const fetchPage = (page_token: string) =>
      responseBody(this.api.GET("/v1/collections", { params: { query: { page_token } }, fetch }));
    for await (const page of paginate(fetchPage)) yield* page.collections;
  }

  /** Waits until a job is done, or `signal` is aborted. Throws `JOB_STOPPED` if it fails or is cancelled. */
  async waitForJob(job_id: number, options?: CallOptions): Promise<Job> {
    const fetch = this.#transport.fetcher(options);
    for (;;) {
      const job = await responseBody(this.api.GET("/v1/jobs/{job_id}", { params: { path: { job_id } }, fetch }));
      if (job.state === "done") return job;
      if (job.state === "failed" || job.state === "cancelled") {
        const outcome = job.state === "failed" ? `has failed: ${job.last_error}` : "was cancelled";
        throw clientError("FAILED_PRECONDITION", "JOB_STOPPED", `job ${job_id} ${outcome}`);
      }
      await sleep(JOB_POLL_INTERVAL_MS, options?.signal);
    }
  }
}
