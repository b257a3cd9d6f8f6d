// Types shared by the web UI's modules. The types of REST responses are in rest.d.ts.

type Maybe<T> = T | null | undefined;

/** The file metadata that the web UI reads by name. */
type FileAttributes = Partial<Record<'camera' | 'folder' | 'format', string>> & {
  taken?: { time: string };
  missing?: boolean;
  'omma.colors'?: string[];
} & Partial<
    Record<
      'duration' | 'year' | 'width' | 'height' | 'bytes' | 'page' | 'pages' | 'place.latitude' | 'place.longitude',
      number
    >
  >;

/** The types that the query helper `$` returns for specific selectors. Nullable elements are not always in the DOM. */
interface Elements {
  '#text': HTMLInputElement;
  '#filter': HTMLInputElement;
  '#file': HTMLInputElement;
  '#key-field': HTMLInputElement;
  '#collection': HTMLSelectElement;
  '#key': HTMLDialogElement;
  '#shortcuts': HTMLDialogElement;
  '#setup': HTMLDialogElement;
  '#viewer': HTMLDialogElement;
  'meta[name=endpoint]': HTMLMetaElement;
  progress: HTMLProgressElement;
  '#model-hint': HTMLElement | null;
  '#notice': HTMLElement | null;
  '#summary': HTMLElement | null;
  '.tile-button': HTMLElement | null;
  /** A selector that ends in ` img`, `]` or `] button` may match no element. */
  [optionalSelector: `${string}${' img' | ']' | '] button'}`]: HTMLElement | null;
}

type ElementFor<Selector> = Selector extends keyof Elements ? Elements[Selector] : HTMLElement;
/** The properties and attributes that `el`, the helper that creates DOM elements, accepts. */
type Properties<E> = { [Name in keyof E]?: E[Name] | null } & { [attribute: `${string}-${string}`]: string | boolean };
/** A child passed to `el`. Falsy children are skipped. */
type Child = Maybe<Node | string | false | 0>;

/** A caught error, which may or may not be an `ApiError`. */
type CaughtError = Error & Partial<import('./api.js').ApiError>;
/**
 * Options for `fetch`. `timeoutMs` limits each attempt. Transient errors are retried for `retryForMs`, and reported to
 * `onRetry`.
 */
type RequestOptions = Omit<RequestInit, 'headers'> & {
  headers?: Record<string, string>;
  timeoutMs?: number;
  retryForMs?: number;
  onRetry?(error: CaughtError): void;
};
/** Query string parameters. */
type Params = Record<string, string | number | boolean | number[] | string[]>;

/** One weighted part of a search query: an image file, a stored image or a text. */
interface Target {
  image?: Blob;
  image_id?: string;
  text?: string;
  weight?: number;
  box?: number[];
}

/** A region of an image, in fractions of its width and height. */
interface Crop {
  x: number;
  y: number;
  w: number;
  h: number;
}

/** The query image: either a stored image or an uploaded file. */
type Query =
  { imageId: string; file?: undefined; name?: undefined } | { imageId?: undefined; file: File; name: string };
/** The decoded query image. The pixels of a cross-origin image cannot be read. */
type QueryImage = HTMLImageElement & { isCrossOrigin?: boolean };

/** A file or folder that the user has dropped, pasted or chosen. */
type DroppedItem = File | FileSystemEntry;

/** An image that the user marked as a positive or negative example. */
interface Feedback {
  id: string;
  direction: 'more' | 'less';
}

/** An action on an image: use it as feedback, or search for similar images (`like`). */
type ImageAction = Feedback['direction'] | 'like';

/** A search hit, or a listed image, which has no score. */
type Hit = Partial<Rest.Hit> & { id: string; aspectRatio?: number };
/** The element that shows a hit. In a timeline, `index` is its position in `source`. */
type Tile = HTMLElement & {
  hit: Hit;
  captionAttribute?: string;
  isWholeFile?: boolean;
  index: number;
  source?: object;
};

interface TileActions {
  open(hit: Hit): void;
  runAction(action: ImageAction, hit: Hit, tile: Tile): void;
}

type ValueType = 'string' | 'number' | 'boolean' | 'date';

/** An attribute that `count` images of a collection have. Its origin is a user, the file, a computed field, or Omma. */
interface Attribute {
  name: string;
  count: number;
  types: ValueType[];
  origin: 'user' | 'file' | 'field' | 'internal';
}

type PeriodUnit = 'day' | 'month' | 'year';

/** The number of images taken in the interval [`from`, `to`), in Unix milliseconds. */
interface Period {
  from: number;
  to: number;
  count: number;
}

/** The image counts from which a timeline is laid out. `count` includes undated images. */
interface DateHistogram {
  filter: Rest.Filter;
  unit: PeriodUnit;
  count: number;
  periods: Period[];
}

/** The results of a search or listing. */
interface Results extends Partial<Omit<Rest.Search, 'hits'>> {
  hits: Hit[];
  /** Appends the next page to `hits`. Null after the last page. */
  loadMore?: ((signal?: AbortSignal) => Promise<void>) | null;
  /** The total number of images in the listing. */
  count?: number;
  /** Whether the listing has only the first frame or page of each video and document. */
  hasWholeFiles?: boolean;
  /** Whether the search has no good match, and its possible matches take their place. */
  hasPossibleMatches?: boolean;
  /** Set instead of `hits` if the results are shown as a timeline. */
  dates?: DateHistogram;
  source?: import('./timeline_source.js').TimelineSource;
  /** How far a reload has moved the images at the top of the viewport. */
  indexShift?: number;
  /** The mean aspect ratio of the timeline's first images. */
  meanAspectRatio?: number;
}

/** The state of the search view. Each browser history entry has one. */
interface State {
  /** Unset if the server has no collections. */
  collection?: string | null;
  query: Query | null;
  image?: QueryImage | null;
  crop?: Crop | null;
  text: string;
  feedback: Feedback[];
  models: string[];
  filter: string;
  /** The attribute that is shown under each image. */
  captionAttribute: string;
  /** The sort order, in the format described in order.js. */
  order: string;
  goodMatchesOnly: boolean;
  hideDuplicates: boolean;
  /** The error message if the last uploaded image could not be read. */
  imageError?: string;
  results?: Results;
  /** The collection as it was when the results were requested. */
  collectionInfo?: Rest.Collection;
  /** The data version when the results were requested. They are outdated once it differs. */
  version?: number;
  loadedAt?: number;
  /** The number of images that match the filter, if one is set. */
  filteredCount?: number;
  /** The attributes of the whole collection. */
  attributes?: Attribute[];
  scroll?: number;
  /** The scroll position in a timeline: the viewport starts `offset` pixels below the row of image `index`. */
  scrollAnchor?: { index: number; offset: number };
  /** Links this state to its browser history entry. */
  key?: number;
}

type LoadedState = State & { results: Results };

/** `animateFrom` is the element that the view transition starts from. */
interface NavigateOptions {
  historyMode?: 'push' | 'replace';
  animateFrom?: Maybe<HTMLElement>;
  /** A notice to show to the user after the navigation. */
  note?: string;
}

/** The callbacks that the application provides to views. */
interface AppActions {
  /** Opens an image in the viewer. */
  open(id: string): void;
  /** Clears the search. */
  clear(): void;
}

/** Displayed images, through which the viewer can step. */
interface ImageList {
  tile(id: string | null): Maybe<HTMLElement>;
  focus(id: string): void;
  /** Resolves to the previous hit, the hit `id` and the next hit, or to an empty array if `id` is not in the list. */
  getHitWithNeighbors(id: string): Promise<(Hit | undefined)[]>;
}

/** A lazily loaded view. */
interface View {
  imageList?: ImageList;
  show(collection: string | undefined, subpath: string | undefined, search: State): void;
  leave(): void;
}

interface ViewModule<T> {
  open(root: HTMLElement, app: AppActions): T;
}

/** An image's attributes and OCR lines. `custom` has the user's attributes; `all` adds file metadata and fields. */
interface ImageDetails {
  custom: Rest.Attributes;
  all: Rest.Attributes;
  lines: Rest.Line[];
}

/** An entry of the thumbnail cache. */
interface Thumbnail {
  collection: string;
  id: string;
  image: HTMLImageElement;
  /** The aspect ratio. It is set by the time `ready` resolves. */
  aspectRatio?: number;
  /** Resolves when the image is up to date, or after a few seconds without a response. */
  ready: Promise<void>;
  resolveReady(): void;
  details: Promise<ImageDetails>;
  resolveDetails(details: ImageDetails): void;
  /** Identifies the pixels in `image`. Empty if the image does not exist, and unset while they have to be fetched. */
  content?: string;
  /** Identifies the attributes in `details`. */
  detailsKey?: string;
  /** The data version at the time of the latest request. */
  version?: number;
  /** Whether the entry waits for a response. */
  isPending?: boolean;
  /** Whether the entry was taken out of the queue, because nothing showed it. */
  isSkipped?: boolean;
  /** Whether `clearThumbnailQueue` must leave it in the queue. */
  isAwaited?: boolean;
  /** Whether `ready` has ever resolved. */
  wasReady?: boolean;
  isLoaded?: boolean;
  /** Whether the image has neither a stored thumbnail nor an original that the browser could load. */
  isMissing?: boolean;
  /** Whether the original was loaded from an external URL, because no thumbnail is stored. */
  isCrossOrigin?: boolean;
  /** Whether the grid is already waiting for `ready`. */
  hasGridListener?: boolean;
}

/** What the video player shows. `id` is the frame that was opened. */
interface PlayerContent {
  collection: string;
  id: string;
  video: string;
  startSecond: number;
  /** The video's length in seconds, or 0 if it is unknown. */
  duration: number;
  isLive: boolean;
  /** The hits to mark, in chronological order. */
  matches: (Rest.Hit & { moment: Rest.Moment })[];
}

/** A duplicate group. `order` lists its image IDs in the order in which they were first displayed. */
type DuplicateGroup = Rest.DuplicateGroup & { order?: string[] };

/** The request body for a decision about duplicates. */
interface UserDecision {
  keep?: string[];
  hide?: string[];
  unhide?: string[];
  reset?: string[];
  not_duplicates?: { ids: string[] }[];
}

/** Reverts a change to duplicates. `undo` resolves to a message for the user. */
interface DuplicateStep {
  collection: string;
  undo(): Promise<string>;
}
