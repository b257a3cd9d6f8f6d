// The panel for the query: first an invitation; then the query's picture with its frame, or a line above the hits.
import { $, byTouch, copy, count, el, inWords, plural, present, say, sure, withCommands } from './ui.js';
import { choosePicture } from './picture_input.js';
import { CropFrame } from './crop.js';
import { leftOut, modelSwitch } from './models.js';
import { orderSwitch } from './order.js';
import { thumbnail } from './thumbnails.js';

/** Default endpoint of the command line. */
const USUAL_ENDPOINT = 'http://127.0.0.1:7700';

/** More marks than this share a chip. */
const CHIPS = 8;

/** A command for this server.
 * @param {...Maybe<string | false>} words */
export function commandOf(...words) {
  const endpoint = $('meta[name=endpoint]').content;
  return ['omma', ...words, endpoint !== USUAL_ENDPOINT && `--endpoint ${endpoint}`].filter(Boolean).join(' ');
}

/** @param {Partial<Rest.Collection>} collection */
function sentencesAdvice({ name, fields = [] }) {
  const there = fields.find(({ model }) => model === 'siglip2');
  return `${there ? `The model ${there.name}` : `\`${commandOf('collection add-model', name, 'siglip2')}\` adds a model that`} understands whole sentences, in many languages.`;
}

const corners = () => ['nw', 'ne', 'sw', 'se'].map((name) => el('i', { className: name, 'data-corner': name }));
/** @param {string} text @param {() => void} onclick */
const button = (text, onclick, className = 'plain') => el('button', { className, onclick }, text);
const notice = () => el('p', { id: 'notice', role: 'alert', hidden: true });

export function tellError(message = '') {
  const place = $('#notice');
  if (!place) return;
  place.hidden = !message;
  place.replaceChildren(...withCommands(message));
}

/** Without a query: invites the user to drop a picture. `rejection`: why the last picture could not be read.
 * `late`: the stored pictures are still loading.
 * @param {HTMLElement} panel @param {Partial<State> & { total?: number, sampled?: boolean, late?: boolean }} options */
export function showInvitation(panel, { collection, total, sampled, filter, rejection, late }) {
  panel.className = sampled || late ? 'invite' : 'invite alone';
  const touch = byTouch();
  panel.replaceChildren(
    el('div', { className: 'waiting' }, ...corners(),
      ...(rejection
        ? [el('h2', {}, 'This picture cannot be read'), el('p', { className: 'hint', role: 'alert' }, rejection)]
        : [el('h2', {}, touch ? 'Start with a picture' : 'Drop a picture here'), el('p', {}, 'You see what looks like it', `${total ? `, out of ${plural(total, 'picture')} in ${collection}` : ''}${filter && total ? ' that the filter leaves' : ''}.`)]),
      button(touch ? 'Take or choose one' : 'Choose a picture', choosePicture, 'main'),
      sampled && el('p', { className: 'hint' }, `Or describe one, or ${touch ? 'tap' : 'click'} one of these.`)),
    notice(),
  );
  if (filter && !sampled) tellError('No picture passes the filter.');
}

/** Without a query, above a timeline or an order that was chosen: a line that leaves the room to the pictures.
 * @param {HTMLElement} panel @param {Child} order */
function showLine(panel, order) {
  panel.className = 'strip browse';
  const hint = byTouch() ? 'Touch and hold to select.' : 'Drop a picture anywhere to see what looks like it, or describe one above.';
  panel.replaceChildren(el('p', { className: 'sum' }, hint), notice(), el('p', { className: 'acts' }, order));
}

/** Without a query: shows what belongs beside all pictures of the collection `info`.
 * @param {HTMLElement} panel @param {Answered} state @param {Rest.Collection | undefined} info
 * @param {(change: Partial<State>) => Promise<void>} refine */
export function showBrowsing(panel, state, info, refine) {
  const { collection, filter, rejection, answer, passed } = state;
  const sampled = Boolean(answer.dates || answer.hits.length);
  const order = sampled && orderSwitch(info, state, false, (chosen) => refine({ order: chosen }));
  if (sampled && (answer.dates || state.order)) {
    showLine(panel, order);
    if (rejection) tellError(`This picture cannot be read. ${rejection}`);
  } else {
    showInvitation(panel, { collection, total: passed ?? info?.image_count, sampled, filter, rejection });
    if (order) $('.waiting', panel).append(el('div', { className: 'acts' }, order));
  }
  const missing = leftOut(state);
  if (missing && !rejection) tellError(missing);
}

/** For an empty collection: explains how to add pictures.
 * @param {HTMLElement} panel @param {Maybe<string>} name */
export function showEmpty(panel, name) {
  const command = commandOf('index ~/Pictures', (name ?? 'photos') !== 'photos' && `--collection ${name}`);
  panel.className = 'invite alone empty';
  panel.replaceChildren(
    el('h2', {}, name ? `There is no picture in ${name} yet` : 'There are no pictures yet'),
    el('p', {}, 'Type this where Omma runs. It takes in a folder of yours.'),
    el('p', { className: 'command' }, el('code', {}, command), button('Copy', () => copy(command))),
    el('div', { className: 'waiting' }, ...corners(),
      el('h2', {}, byTouch() ? 'Or begin with a few' : 'Or drop a picture here'),
      el('p', {}, 'Pictures from here are added. You can search them at once.'),
      button('Choose pictures', choosePicture, 'main')),
    notice(),
  );
}

/** The query's picture, and the line about its frame. Calls `changed(part)` when the frame moves.
 * @param {HTMLElement} panel @param {Query} query @param {State} state @param {(part: Maybe<Part>) => void} changed */
function framed(panel, query, { image, part }, changed) {
  const name = query.like ?? query.name;
  const picture = el('div', { className: 'picture' });
  if (!image) {
    panel.style.setProperty('--ratio', '1.5');
    picture.classList.add('bare');
    picture.append(el('b', {}, name));
    if (query.file) picture.append(el('p', {}, 'This browser cannot show it, but Omma can read it.'));
    return [picture];
  }
  const whole = button('Whole picture', () => {
    frame.set(null);
    changed(null);
    frame.frame.focus({ preventScroll: true });
  });
  whole.id = 'whole';
  whole.hidden = !part;
  image.alt = query.like ?? 'Your picture';
  image.draggable = false;
  panel.style.setProperty('--ratio', `${Math.min(3, Math.max(0.5, image.naturalWidth / image.naturalHeight))}`);
  picture.append(image, el('div', { className: 'frame', tabIndex: 0, role: 'application', 'aria-label': 'Frame around what you look for. Arrow keys move it, with Shift they change its size.' }, ...corners()));
  const frame = new CropFrame(picture, (to) => {
    whole.hidden = !to;
    changed(to);
  });
  frame.set(part);
  // The server needs a thumbnail to crop a stored picture.
  if (image.foreign) picture.classList.add('still');
  return [picture, el('p', { className: 'acts part' }, !image.foreign && el('span', {}, 'Drag the corners to what matters'), whole)];
}

/** @param {string} sign @param {Child} what @param {string} name @param {() => void} onclick */
function chip(sign, what, name, onclick) {
  const label = `Remove ${name}`;
  return el('li', {}, el('button', { className: 'chip', title: label, 'aria-label': label, onclick }, sign && el('b', {}, sign), what, '×'));
}

/** @param {string} collection @param {string} id */
function thumb(collection, id) {
  const small = thumbnail(collection, id);
  const place = el('img', { alt: '' });
  small.ready.then(() => {
    if (small.missing) place.replaceWith(el('span', {}, id));
    else place.src = small.image.src;
  });
  return place;
}

/** Shows the query in the collection `info`. `refine({ … })` repeats the search with these changes.
 * @param {HTMLElement} panel @param {Answered} state @param {Rest.Collection | undefined} info
 * @param {{ changed(part: Maybe<Part>): void, refine(change: Partial<State>): Promise<void>, clear(): void }} actions */
export function showQuery(panel, state, info, { changed, refine, clear }) {
  const { collection, query, text, marks, alike, distinct, answer } = state;
  panel.className = query ? 'query' : 'strip';
  const [picture, part] = query ? framed(panel, query, state, changed) : [];
  const few = marks.length <= CHIPS;
  const chips = (few ? marks : []).map((mark) => chip(mark.way === 'more' ? '+' : '−', thumb(sure(collection), mark.id), `${mark.way} of ${mark.id}`, () => refine({ marks: marks.filter((one) => one !== mark) })));
  if (!few) chips.push(chip('', el('span', {}, `Like ${plural(marks.length, 'picture')}`), 'the marked pictures', () => refine({ marks: [] })));
  if (text && (query || marks.length)) chips.unshift(chip('', el('span', {}, text), text, () => refine({ text: '' })));
  const { reading } = answer;
  if (reading?.filter) chips.push(chip('', el('span', {}, `Taken: ${reading.date}`), 'the date', () => refine({ text: reading.text })));
  panel.replaceChildren(...present([
    picture,
    el('p', { className: 'sum' }, el('strong', { id: 'sum' }), ' ', el('span', { id: 'among' })),
    el('p', { id: 'left-out', hidden: true }),
    chips.length && el('ul', { className: 'chips', 'aria-label': 'Together with' }, ...chips),
    notice(),
    part,
    el('p', { className: 'acts' },
      modelSwitch(info, state, (models) => refine({ models })),
      orderSwitch(info, state, true, (order) => refine({ order })),
      (alike || answer.hits[0]?.relevance != null) && el('label', {}, el('input', { id: 'alike', type: 'checkbox', checked: alike, onchange: () => refine({ alike: !alike }) }), 'Only what is really alike'),
      el('label', { title: 'Shows one picture of each group of duplicates' }, el('input', { id: 'distinct', type: 'checkbox', checked: distinct, onchange: () => refine({ distinct: !distinct }) }), 'No duplicates'),
      button('Start over', clear)),
  ]));
}

/** Shows the summary above the hits. `end`: how many of them match, if that is known.
 * @param {Answered} state @param {number} shown @param {number | undefined} end @param {Partial<Rest.Collection>} info */
export function showSum(state, shown, end, info = {}) {
  const { query, part, text, marks, filter, alike, answer, passed } = state;
  const total = passed ?? Number(info.image_count) - (answer.fields?.length === 1 ? answer.missing_counts?.[answer.fields[0]] ?? 0 : 0);
  const { coverage, timings, unknown_words: unknown } = answer;
  const said = end ?? shown;
  const fit = end === undefined || part ? ['comes near', 'come near'] : text || marks.length ? ['fits', 'fit'] : ['looks like it', 'look like it'];
  // They are certain, although most of such a picture may be quite different.
  const verified = answer.hits.filter((hit) => hit.verified).length;
  /** @param {number} seconds */
  const ms = (seconds) => `${Math.max(1, Math.round(seconds * 1000))} ms`;
  const found = verified ? `Found in ${plural(verified, 'picture')}` : said ? `${plural(said, 'picture')} ${fit[said === 1 ? 0 : 1]}` : alike || shown ? (query ? 'Nothing like it here' : 'Nothing fits well') : 'Nothing found';
  const about = [];
  if (!coverage?.total_groups && unknown) about.push('');
  else if (!shown && alike) about.push('Untick the box to see what comes nearest.');
  else if (shown && !said && !verified) about.push('These come nearest.');
  else if (!shown && filter) about.push('No picture passes the filter.');
  else if (total > 0) about.push(`among ${count(total)}${timings?.total ? `, in ${ms(timings.total)}` : ''}`);
  const { total_groups: asked = 0, successful_groups: answered = 0 } = coverage ?? {};
  if (answered < asked) about.push('. A part of the server did not answer, so some may be missing.');
  sure($('#sum')).textContent = /^[A-Z]/.test(about[0]) ? `${found}.` : found;
  $('#among').textContent = about.join('');
  const missing = leftOut(state);
  Object.assign($('#left-out'), { textContent: missing, hidden: !missing });
  const { date, negated } = answer.reading ?? {};
  if (date && !shown) tellError(`Nothing was found for the date ${date}. To search for it as text, put it in quotes: "${date}".`);
  else if (negated) tellError(`To avoid “${negated}”, choose − on such a picture.`);
  else if (unknown?.length) {
    const words = inWords(unknown.map((word) => `“${word}”`));
    tellError(`Nothing is known of ${words}${shown ? '; searched for the rest' : ''}. ${sentencesAdvice(info)}`);
  }
  say(`${found}. ${plural(shown, 'picture')} shown. ${missing}`);
}
