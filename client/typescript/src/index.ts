export { Omma } from "./client.js";
export type { Collection } from "./collection.js";
export { OmmaError, type Reason } from "./error.js";
export { where } from "./filter.js";
export type { CallOptions, ClientOptions, ReadOptions, WriteOptions } from "./transport.js";
export type * from "./types.js";
