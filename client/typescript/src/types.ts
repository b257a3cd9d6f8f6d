import type { components, operations } from "./openapi.js";

/** All schemas of the REST API, by their names in the API reference. Responses are plain JSON. */
export type Schemas = components["schemas"];

/** The bytes of an image file, such as a `Buffer` or a `File`. */
export type ImageFile = Uint8Array | ArrayBuffer | Blob;

/** The properties whose bytes or dates are sent as strings, and the types that a request accepts for them. */
type ConvertedInputs = {
  content: ImageFile;
  image: ImageFile;
  /** The queries in row-major order, such as `new Float32Array(queries.flat()).buffer`. */
  query_sample: { data?: Uint8Array | ArrayBuffer | string };
  time_decay: Omit<Schemas["TimeDecay"], "origin"> & { origin?: Date | string };
};

/** The request form of `T`: image files are bytes, timestamps may be `Date`s, and embeddings may be typed arrays. */
export type Input<T> = T extends { time: string }
  ? T | Date
  : T extends number[]
    ? readonly number[] | Float32Array | Float64Array
    : T extends (infer Item)[]
      ? readonly Input<Item>[]
      : T extends object
        ? { [Key in keyof T]: Key extends keyof ConvertedInputs ? ConvertedInputs[Key] : Input<T[Key]> }
        : T;

/** The body of an operation of the REST API. */
export type Body<Name extends keyof operations> =
  NonNullable<operations[Name]["requestBody"]> extends { content: { "application/json": infer Json } } ? Input<Json> : never;

export type AttributeValue = Input<Schemas["AttributeValue"]>;
/** An expression such as `"price < 10"`, the result of `where`, or an object with `ids`, `all_of`, `any_of` or `not`. */
export type Filter = Input<Schemas["Filter"]>;
export type NewImage = Input<Schemas["NewImage"]> & { id: string };
export type AttributeUpdate = Input<Schemas["AttributeUpdate"]> & { id: string };
export type Query = Input<Schemas["Query"]>;
/** Raises or lowers hits by one of `filter`, `value`, `time_decay` and `value_decay`. */
export type Boost = Input<Schemas["Boost"]>;
/** The name of an attribute to count the hits by, or an object that adds `max_values` or `boundaries`. */
export type Facet = NonNullable<Query["facets"]>[number];
export type EventQuery = Pick<
  NonNullable<operations["ListEvents"]["parameters"]["query"]>,
  "cursor" | "only_new" | "include_attributes"
>;
export type Image = Schemas["Image"];
export type Hit = Schemas["Hit"];
/** The part of a video that a hit is the best frame of. Requires `moments: true`. */
export type Moment = Schemas["Moment"];
export type DetectedObject = Schemas["DetectedObject"];
/** An object in a query image, with its own hits. Search with `objects: true` to get them. */
export type ObjectHits = Schemas["ObjectHits"];
export type SearchResponse = Schemas["SearchResponse"];
export type FacetCounts = Schemas["FacetCounts"];
export type Job = Schemas["Job"];
export type WriteResult = Schemas["WriteResult"];
