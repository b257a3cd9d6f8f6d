// The types that the page's scripts share. Those of the server's answers are in rest.d.ts.

type Maybe<T> = T | null | undefined;

/** The elements that `$` finds, where more is known than that they are there. With null, they come and go. */
interface Elements {
  '#text': HTMLInputElement;
  '#filter': HTMLInputElement;
  '#file': HTMLInputElement;
  '#key-field': HTMLInputElement;
  '#collection': HTMLSelectElement;
  '#key': HTMLDialogElement;
  '#keys': HTMLDialogElement;
  '#setup': HTMLDialogElement;
  '#viewer': HTMLDialogElement;
  'meta[name=endpoint]': HTMLMetaElement;
  progress: HTMLProgressElement;
  '#notice': HTMLElement | null;
  '#sum': HTMLElement | null;
  '.show': HTMLElement | null;
  [withCondition: `${string}${' img' | ']' | '] button'}`]: HTMLElement | null;
}
type Found<Selector> = Selector extends keyof Elements ? Elements[Selector] : HTMLElement;
/** What `el` takes. Children that are falsy are left out. */
type Properties<E> = { [Name in keyof E]?: E[Name] | null } & { [attribute: `${string}-${string}`]: string | boolean };
type Child = Maybe<Node | string | false | 0>;

/** What is caught: an error of api.js, or any other. */
type Problem = Error & Partial<import('./api.js').ApiError>;
/** With `quiet`, a request never asks the user for a key. */
type Sending = Omit<RequestInit, 'headers'> & { quiet?: boolean; headers?: Record<string, string> };
/** Of a query string. */
type Params = Record<string, string | number | boolean | number[]>;
/** A part of a search. */
interface Target { picture?: Blob; image_id?: string; text?: string; weight?: number; box?: number[] }

/** A part of a picture, in fractions of its width and height. */
interface Part { x: number; y: number; w: number; h: number }
type Query = { like: string; file?: undefined; name?: undefined } | { like?: undefined; file: File; name: string };
/** `foreign`: it comes from another server, so its pixels cannot be read. */
type QueryImage = HTMLImageElement & { foreign?: boolean };
interface Mark { id: string; way: 'more' | 'less' }
/** What the user can do with a picture. */
type Act = Mark['way'] | 'like';

/** A hit of a search, or a picture of a list, which has only an id. */
type Hit = Partial<Rest.Hit> & { id: string; ratio?: number };
/** In a timeline, it has a position in its `source`. */
type Tile = HTMLElement & { hit: Hit; under?: string; index: number; source?: object };
interface TileActions { open(hit: Hit): void; act(what: Act, hit: Hit, tile: Tile): void }
type Unit = 'day' | 'month' | 'year';
/** So many pictures were taken `from` one time `to` just before another, in milliseconds since 1970. */
interface Period { from: number; to: number; count: number }
/** What a timeline is made from. `count` includes the pictures without a date. */
interface Dates { filter: Rest.Filter; unit: Unit; count: number; periods: Period[] }
/** `more()` loads the next pictures of a list into `hits`; null at the end. The wall is `busy` with that. */
interface Answer extends Partial<Omit<Rest.Search, 'hits'>> {
  hits: Hit[];
  more?: ((stop?: AbortSignal) => Promise<void>) | null;
  busy?: boolean;
  /** The number of all listed pictures. */
  count?: number;
  /** A timeline has these instead of hits. `ratio`: the usual width by height of its pictures. */
  dates?: Dates;
  source?: import('./timeline_source.js').TimelineSource;
  ratio?: number;
}

/** What the page shows, or is to show. */
interface State {
  /** None if the server has no collection. */
  collection?: string | null;
  query: Query | null;
  image?: QueryImage | null;
  part?: Part | null;
  text: string;
  marks: Mark[];
  models: string[];
  filter: string;
  /** The attribute that is shown under each picture. */
  under: string;
  /** See order.js. */
  order: string;
  alike: boolean;
  distinct: boolean;
  /** Why the last picture could not be read. */
  rejection?: string;
  answer?: Answer;
  /** The answer may have pictures that are hidden now. */
  stale?: boolean;
  /** The number of pictures that pass the filter, if there is one. */
  passed?: number;
  /** Some pictures of the collection have dates. */
  dated?: boolean;
  scroll?: number;
  /** In a timeline: the top of the window is `offset` pixels below the row of the picture at `index`. */
  place?: { index: number; offset: number };
  /** Finds the state again from the browser's history. */
  key?: number;
}
type Answered = State & { answer: Answer };
/** How the page goes to a state. `from`: the picture that moves. `ahead`: the answer, if it was asked for already. */
interface Going { how?: 'push' | 'replace'; from?: Maybe<HTMLElement>; wait?: number; ahead?: Maybe<Promise<Answer>>; note?: string }
/** What such a view may ask of the page: to open a picture in the viewer, and to end the search. Pictures that it `drew` suggest filters. */
interface PageActions { open(id: string): void; clear(): void; drew(pictures: Hit[]): void }
/** A view whose script is loaded when it is first needed. */
interface View { show(collection: string | undefined, kind: string | undefined, search: State): void; leave(): void; outdate?(): void }

interface Opener<T> { open(root: HTMLElement, changed: () => void, page: PageActions): T }

/** The attributes of a stored picture: its `own`, and `all` with those of its file. */
interface Details { own: Rest.Attributes; all: Rest.Attributes; lines: Rest.Line[] }
interface Thumbnail {
  collection: string;
  id: string;
  image: HTMLImageElement;
  /** Width by height, once it is known. `ready` waits for that, and `settled()` ends the waiting. */
  ratio?: number;
  ready: Promise<void>;
  settled(): void;
  attributes: Promise<Details>;
  tell(details: Details): void;
  begun?: boolean;
  loaded?: boolean;
  missing?: boolean;
  foreign?: boolean;
  /** The wall waits for it. */
  heard?: boolean;
}

/** `order`: the ids of its images, as they were first shown. */
type Group = Rest.DuplicateGroup & { order?: string[] };
/** The request that decides about duplicates. */
interface Decision { keep?: string[]; hide?: string[]; unhide?: string[]; reset?: string[]; not_duplicates?: { ids: string[] }[] }
/** Takes a change back, and returns whether the page is up to date then. */
type Undo = () => Promise<boolean | undefined>;
