// The alerts view: a collection's subscriptions, a preview of one, and a live grid of its matches.
//
// An alert is the UI's name for a subscription: a saved query that produces an event for each new image that matches
// it.
import { collectionPath, fetchJson, jsonPost, queryString, toBase64, write } from './api.js';
import { askToConfirm } from './confirm.js';
import { cropToJpeg } from './crop.js';
import { EventHistory, subscriptionPath } from './event_history.js';
import {
  AlertPreview,
  checkQueryImage,
  describeRejection,
  describeUncertainImage,
  rememberDigest,
} from './event_preview.js';
import { EventTiles } from './event_tiles.js';
import { LiveQuery } from './live.js';
import { partTitle } from './moments.js';
import { $, announce, el, nonNull, pluralize, setText } from './ui.js';

const MAX_NAME_STEM_LENGTH = 40;
const LIST_INTERVAL_MS = 5000;
/** Matching frames of a camera that are at most this far apart cause only one alert. */
const APPEARANCE_GAP_SECONDS = 3;

/** @param {Rest.Subscription} subscription */
function describeSubscription({ text, image_id: id, field, filter }) {
  if (text) return `“${text}”`;
  if (!field) return filter ? 'images that match a filter' : 'all images';
  return `images like ${partTitle(id).split('/').pop() || 'the uploaded image'}`;
}

/**
 * Derives an unused subscription name from a query text or file name.
 * @param {string} text
 * @param {Rest.Subscription[]} existing
 */
function uniqueName(text, existing) {
  // Remove accents and the file extension, and join the words with hyphens.
  const stem =
    text
      .toLowerCase()
      .normalize('NFD')
      .replace(/\p{M}|\.\w+$/gu, '')
      .match(/[a-z0-9]+/g)
      ?.join('-')
      .slice(-MAX_NAME_STEM_LENGTH)
      .replace(/^-/, '') ?? 'watch';

  for (let n = 1; ; n += 1) {
    const name = n > 1 ? `${stem}-${n}` : stem;
    if (!existing.some((item) => item.name === name)) return name;
  }
}

/**
 * Returns the request fields that make a subscription match the current search's query image.
 * @param {State} state
 * @returns {Promise<Rest.SubscriptionQuery>}
 */
async function imageQuery({ query, image, crop }) {
  const { imageId, file } = nonNull(query);
  if (file) return { image: await toBase64(image ? await cropToJpeg(image, crop) : file) };
  return { image_id: imageId, ...(crop && { box: { left: crop.x, top: crop.y, width: crop.w, height: crop.h } }) };
}

/**
 * Returns the query from which a subscription was created.
 * @param {Rest.Subscription} subscription
 * @returns {Rest.SubscriptionQuery}
 */
const savedQuery = ({ text, image_id: id, box, field, filter, parse_dates, parse_negations }) => ({
  ...(text && { text, parse_dates, parse_negations }),
  ...(id && { image_id: id, box }),
  field,
  filter,
});

/**
 * @param {string} collection
 * @param {AbortSignal} signal
 */
async function listSubscriptions(collection, signal) {
  const subscriptions = [];
  for (let token = ''; ; ) {
    const path = collectionPath(collection, `/subscriptions?${queryString({ page_token: token })}`);
    /** @type {Rest.Subscriptions} */
    const page = await fetchJson(path, { signal });
    subscriptions.push(...page.subscriptions);
    token = page.next_page_token;
    if (!token) return subscriptions;
  }
}

class EventsView {
  collection = '';
  /**
   * The name of the alert in the URL.
   * @type {string | undefined}
   */
  requestedName;
  /**
   * The state of the search view, whose text, image and filter are offered for a new alert.
   * @type {State | undefined}
   */
  search;
  /**
   * The search's image, until an alert is created or selected.
   * @type {Rest.SubscriptionQuery | undefined}
   */
  offeredImage;
  /** @type {Rest.Subscription[]} */
  subscriptions = [];
  /** @type {Rest.Subscription | undefined} */
  selected;
  /** @type {EventHistory | undefined} */
  history;
  /** Identifies the search from which the form was last filled. */
  searchKey = '';
  isShown = false;
  isChanging = false;
  title = el('h1');
  subtitle = el('p');
  tabs = el('nav', { 'aria-label': 'Alerts' });
  filterNote = el('small');
  errorMessage = el('p', { id: 'alert-error', role: 'alert', hidden: true });
  /** The messages to show, by their source. */
  errors = { change: '', list: '', matches: '' };

  #list = new LiveQuery({
    load: async (signal) => (this.collection ? listSubscriptions(this.collection, signal) : []),
    intervalMs: () => LIST_INTERVAL_MS,
    onData: (subscriptions) => this.#showList(subscriptions),
    onError: (error) => this.#showError('list', error?.message),
  });

  #matches = new LiveQuery({
    load: (signal) => nonNull(this.history).load(signal),
    onData: ({ hits, hasOlder, note }) => {
      const newCount = hits.filter(({ id }) => !this.grid.tile(id)).length;
      if (newCount) announce(`${pluralize(newCount, 'new image')}.`);
      this.grid.show(this.collection, hits);

      const images = pluralize(hits.length, 'image');
      const summary = hits.length ? (hasOlder ? `The latest ${images}.` : `${images} so far.`) : 'No matches yet.';
      const { filter } = nonNull(this.selected);
      setText(this.subtitle, typeof filter === 'string' ? `${summary} Filter: ${filter}` : summary);
      this.#showError('matches', note);
    },
    onError: (error) => this.#showError('matches', error?.message),
  });

  /** @type {ImageList} */
  imageList = {
    tile: (id) => this.#listWith(id)?.tile(id),
    focus: (id) => this.imageList.tile(id)?.querySelector('button')?.focus(),
    getHitWithNeighbors: async (id) => {
      const hits = this.#listWith(id)?.hits ?? [];
      const index = hits.findIndex((hit) => hit.id === id);
      return index < 0 ? [] : [-1, 0, 1].map((direction) => hits[index + direction]);
    },
  };

  /**
   * @param {HTMLElement} root
   * @param {AppActions} app
   */
  constructor(root, app) {
    this.root = root;
    this.grid = new EventTiles(el('ol', { 'aria-label': 'Matching images' }), app.open);
    this.preview = new AlertPreview({ open: app.open, save: () => this.#change(() => this.#saveThreshold()) });
    this.textInput = el('input', {
      id: 'alert-text',
      type: 'search',
      maxLength: 1000,
      required: true,
      autocomplete: 'off',
      placeholder: 'Describe the images',
      'aria-label': 'Describe the images to match',
      oninput: () => this.#showPreview(),
    });

    /** @param {Event} event */
    const create = (event) => {
      event.preventDefault();
      this.#change(() => this.#create());
    };
    this.fromImageButton = el(
      'button',
      { id: 'alert-from-image', className: 'plain', hidden: true, onclick: create },
      'Or create an alert for the image from your search',
    );
    this.deleteButton = el(
      'button',
      { id: 'delete-alert', className: 'plain', onclick: () => this.#change(() => this.#delete()) },
      'Delete alert',
    );
    this.tabs.onclick = () => this.#clearDraft();
    this.tabBar = el('div', { className: 'tabs' }, this.tabs, this.deleteButton);

    const submitButton = el('button', { className: 'primary', type: 'submit' }, 'Create alert');
    const form = el('form', { onsubmit: create }, this.textInput, submitButton, this.fromImageButton, this.filterNote);
    root.replaceChildren(
      el('div', { className: 'head' }, el('div', {}, this.title, this.subtitle), form),
      this.tabBar,
      this.errorMessage,
      this.preview.root,
      this.grid.root,
    );
  }

  /**
   * Shows the subscription `name`, or the newest one by default. `search` then prefills the form for a new alert.
   * @param {string | undefined} collection
   * @param {string | undefined} name
   * @param {State} search
   */
  async show(collection = '', name, search) {
    const isOtherCollection = collection !== this.collection || !this.search;
    // Without a search in memory, each visit gets a new state from the URL.
    const searchKey = JSON.stringify([collection, search.key, search.text, search.query, search.crop]);
    const isOtherSearch = searchKey !== this.searchKey;
    Object.assign(this, { collection, requestedName: name, search, searchKey, isShown: true });
    setText(this.filterNote, search.filter && `Uses your current filter: ${search.filter}`);
    this.#showError('change');
    if (isOtherSearch) {
      this.textInput.value = name ? '' : search.text;
      this.offeredImage = undefined;
    }
    if (isOtherCollection) {
      this.subscriptions = [];
      // The layout depends on whether there are alerts.
      this.root.className = 'loading';
      this.#select(undefined);
      this.preview.show(undefined);
    }
    if (this.history) this.#matches.start();
    this.#list.start();

    const image = isOtherSearch && !name && search.query && (await imageQuery(search));
    if (!image || searchKey !== this.searchKey) return;
    this.offeredImage = image;
    if (this.isShown) this.#showPreview();
  }

  leave() {
    this.isShown = false;
    this.#list.stop();
    this.#matches.stop();
    this.preview.stop();
  }

  /** @param {string | null} id */
  #listWith(id) {
    return [this.grid, this.preview.matches, this.preview.others].find((list) => list.tile(id));
  }

  /** @param {Rest.Subscription[]} subscriptions */
  #showList(subscriptions) {
    const name = this.requestedName;
    const selected = name ? subscriptions.find((item) => item.name === name) : subscriptions.at(-1);
    this.subscriptions = subscriptions;
    if (selected?.name !== this.selected?.name || selected?.create_time !== this.selected?.create_time) {
      this.#select(selected);
    }
    if (name && !selected) this.#showError('list', `The alert ${name} does not exist.`);

    this.root.className = subscriptions.length ? '' : 'no-alerts';
    this.deleteButton.hidden = !selected;
    setText(this.title, selected ? `Alert for ${describeSubscription(selected)}` : 'Get alerts for new images');
    if (!selected) setText(this.subtitle, 'New images that match your alert appear here within seconds.');
    const links = subscriptions.map(({ name }) =>
      el('a', { href: `#/events/${name}`, ariaCurrent: name === selected?.name ? 'page' : null }, name),
    );
    const { children } = this.tabs;
    const isSame = links.length === children.length && links.every((link, i) => link.isEqualNode(children[i]));
    if (!isSame) this.tabs.replaceChildren(...links);
    this.#showPreview();
  }

  /** @param {Rest.Subscription | undefined} subscription */
  #select(subscription) {
    this.selected = subscription;
    this.history = subscription && new EventHistory(this.collection, subscription.name);
    this.grid.show(this.collection, []);
    setText(this.subtitle, '');
    this.#showError('matches');
    if (subscription) this.#matches.start();
    else this.#matches.stop();
  }

  /**
   * Returns the query of the alert that the form would create, if it has a text or an image.
   * @returns {Rest.SubscriptionQuery | undefined}
   */
  #draftQuery() {
    const { filter, models } = nonNull(this.search);
    const text = this.textInput.value.trim();
    const target = text ? { text, parse_dates: true, parse_negations: true } : this.offeredImage;
    return target && { ...target, field: models[0], filter: filter || undefined };
  }

  #clearDraft() {
    this.textInput.value = '';
    this.offeredImage = undefined;
    this.#showPreview();
  }

  /** Previews the new alert next to the form, or else the selected one below its tab. */
  #showPreview() {
    const { collection, selected, preview } = this;
    const draft = collection ? this.#draftQuery() : undefined;
    this.fromImageButton.hidden = !draft || Boolean(draft.text);
    const successor = draft ? this.tabBar : this.grid.root;
    if (preview.root.nextSibling !== successor) successor.before(preview.root);
    if (draft) preview.show({ collection, query: draft });
    else preview.show(selected && { collection, query: savedQuery(selected), saved: selected });
  }

  /**
   * Runs one change at a time, so that a double click has one effect, and shows its error.
   * @param {() => Promise<void>} change
   */
  async #change(change) {
    if (this.isChanging) return;
    this.isChanging = true;
    this.#showError('change');
    this.#list.stop();
    try {
      await change();
    } catch (error) {
      this.#showError('change', describeRejection(/** @type {Error} */ (error)));
    }
    this.isChanging = false;
    if (this.isShown) this.#list.start();
  }

  /**
   * Opens the alert `name` once it is listed, or else the newest one.
   * @param {string} [name]
   */
  #request(name) {
    this.requestedName = name;
    if (this.isShown) history.replaceState(history.state, '', name ? `#/events/${name}` : '#/events');
  }

  async #create() {
    const { collection } = this;
    const query = this.#draftQuery();
    if (!query) return;
    this.#showPreview();
    const source = query.text ?? query.image_id ?? nonNull(this.search?.query?.name);
    const name = uniqueName(query.text ?? nonNull(source.split('/').pop()), this.subscriptions);
    const options = { once_per_file: true, appearance_gap: APPEARANCE_GAP_SECONDS };
    const body = { ...query, ...options, ...(await this.preview.getThreshold()) };
    const digest = await checkQueryImage({ collection, query });
    /** @type {Rest.Subscription} */
    const created = await write(subscriptionPath(collection, name), { ...jsonPost(body), method: 'PUT' });
    rememberDigest(collection, created, digest);
    this.#request(name);
    this.#clearDraft();
  }

  /** Replaces the selected alert, because a subscription cannot be changed. */
  async #saveThreshold() {
    const { collection } = this;
    const selected = nonNull(this.selected);
    const alert = { collection, query: savedQuery(selected), saved: selected };
    const { name, retention, appearance_gap, once_per_file } = selected;
    const path = subscriptionPath(collection, name);
    const loss = 'A new threshold deletes the history of the alert. Applications that subscribe to it must start over.';
    const isConfirmed = await askToConfirm({
      title: `Restart the alert ${name}?`,
      text: `${loss} ${describeUncertainImage(alert)}`,
      agree: 'Restart',
      decline: 'Cancel',
    });
    if (!isConfirmed) return;

    const threshold = await this.preview.getThreshold();
    const body = { ...alert.query, retention, appearance_gap, once_per_file, ...threshold };
    const digest = await checkQueryImage(alert);
    await write(path, { method: 'DELETE' });
    rememberDigest(collection, selected);
    const created = await write(path, { ...jsonPost(body), method: 'PUT' }).catch((error) => {
      this.textInput.value = selected.text;
      throw new Error(`The alert ${name} was deleted, but could not be created again. ${error.message}`);
    });
    rememberDigest(collection, /** @type {Rest.Subscription} */ (created), digest);
    this.#request(name);
    $('#threshold').focus();
  }

  async #delete() {
    const { collection } = this;
    const selected = nonNull(this.selected);
    const { name } = selected;
    const path = subscriptionPath(collection, name);
    const isConfirmed = await askToConfirm({
      title: `Delete the alert ${name}?`,
      text: 'Its history is deleted too, and applications that subscribe to it will get an error.',
      agree: 'Delete',
      decline: 'Cancel',
    });
    if (!isConfirmed) return;

    await write(path, { method: 'DELETE' });
    rememberDigest(collection, selected);
    this.#select(undefined);
    this.#request();
    this.textInput.focus();
  }

  /**
   * @param {keyof EventsView['errors']} source
   * @param {string} [message] Clears the error if it is unset.
   */
  #showError(source, message = '') {
    this.errors[source] = message;
    const shown = Object.values(this.errors).find(Boolean) ?? '';
    setText(this.errorMessage, shown);
    this.errorMessage.hidden = !shown;
  }
}

/** @type {ViewModule<View>['open']} */
export const open = (root, app) => new EventsView(root, app);
