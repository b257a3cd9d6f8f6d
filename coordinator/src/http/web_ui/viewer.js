// Shows one hit enlarged, next to the query.
import { $, copy, el, readable, sure, targetOf, withCommands } from './ui.js';
import { drawn } from './crop.js';
import { served } from './originals.js';
import { commandOf } from './panel.js';
import { selection, tooMany } from './selection.js';
import { outline, whereIs } from './spot.js';
import { showLines, whatMatched } from './texts.js';
import { details, originalOf, thumbnail } from './thumbnails.js';

/** @param {string} name @param {Child} text */
const fact = (name, text) => el('div', {}, el('dt', {}, name), el('dd', {}, text));

/** What a file knows, as people read it.
 * @param {Rest.FileAttributes} attributes */
function told({ taken, camera, folder, year, format, width, height, bytes, page, pages, 'omma.colors': colors, 'place.latitude': north, 'place.longitude': east, ...rest }) {
  const size = bytes && (bytes < 1e6 ? `${Math.ceil(bytes / 1e3)} KB` : `${(bytes / 1e6).toFixed(1)} MB`);
  const file = [format, width && height && `${width} × ${height}`, size, pages && `page ${page} of ${pages}`].filter(Boolean).join(', ');
  const place = north != null && east != null && `${north.toFixed(4)}, ${east.toFixed(4)}`;
  const known = Object.entries({ taken, camera, folder, place, colors, ...rest, file }).filter(([name, value]) => value && !/\.[xy]$/.test(name));
  return known.map(([name, value]) => [name[0].toUpperCase() + name.slice(1).replace('_', ' '), readable(sure(value))]);
}

/** Says that this is only a thumbnail, and on request how to get more. `failed`: there should be an original.
 * @param {string} collection @param {boolean} failed */
function onlySmall(collection, failed) {
  const how = [
    `To see originals, tell the server where they are: \`omma serve --originals ${collection}=FOLDER\``,
    'If it knows that already, this file has moved or changed since it was indexed.',
    `A cluster shows them from a web server of yours: \`${commandOf('collection update', collection, '--image-url URL')}\``,
  ];
  return el('details', { id: 'only-small' }, el('summary', {}, 'Only a thumbnail'), ...(failed ? ['The original could not be loaded.'] : how).map((text) => el('p', {}, ...withCommands(text))));
}

/** @param {string} id */
function pickBox(id) {
  const box = el('input', { type: 'checkbox', checked: selection.has(id) });
  box.onchange = () => {
    if (!box.checked) selection.delete([id]);
    else if (!selection.add([id])) tooMany();
    box.checked = selection.has(id);
  };
  return el('label', {}, box, 'Select');
}

export class Viewer {
  /** @type {string | null} */ id = null;

  /** @param {HTMLDialogElement} dialog
   * @param {{ close(): void, step(way: number): void, act(what: Act, id: string): void }} actions */
  constructor(dialog, { close, step, act }) {
    this.dialog = dialog;
    this.step = step;
    this.act = act;
    dialog.addEventListener('cancel', (event) => {
      event.preventDefault();
      close();
    });
    dialog.addEventListener('click', (event) => {
      if (event.target === dialog || targetOf(event).closest('.pair, .lines')?.matches('.pair')) close();
    });
    dialog.addEventListener('keydown', (event) => {
      const way = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (way) step(way);
    });
    /** @type {Touch | null} */ let start = null;
    dialog.addEventListener('touchstart', ({ touches }) => { start = touches.length === 1 ? touches[0] : null; }, { passive: true });
    dialog.addEventListener('touchend', ({ changedTouches: [end] }) => {
      const [x, y] = start ? [end.clientX - start.clientX, end.clientY - start.clientY] : [0, 0];
      if (Math.abs(x) > 60 && Math.abs(x) > 2 * Math.abs(y)) step(x < 0 ? 1 : -1);
    });
    this.closeButton = el('button', { className: 'close', 'aria-label': 'Close', onclick: close }, '×');
  }

  get picture() {
    return $('.theirs img', this.dialog);
  }

  /** `around` promises the hit between its neighbors.
   * @param {string} id @param {{ collection: string, state: State, around: Promise<Maybe<Hit>[]> }} options */
  async show(id, { collection, state, around }) {
    this.id = id;
    const small = thumbnail(collection, id);
    const [[before, found, next]] = await Promise.all([around, small.ready]);
    const hit = found ?? undefined;
    if (this.id !== id) return;
    const original = originalOf(collection, id);
    const theirs = el('figure', { className: 'theirs' });
    if (small.missing) theirs.append(el('p', { className: 'nothing' }, 'This picture cannot be shown here.'));
    else theirs.append(el('img', { alt: id, src: small.image.src, referrerPolicy: 'no-referrer' }));
    if (!small.missing) outline(theirs, hit, small.image);
    const pair = el('div', { className: 'pair' }, theirs);
    if (state.image) {
      const mine = drawn(state.image, state.part);
      Object.assign(mine, { role: 'img', ariaLabel: 'What you look for' });
      const figure = el('figure', { className: 'mine' }, mine);
      pair.prepend(figure);
      // Wide pictures get more space, and the hit gets more than the query.
      figure.style.flexGrow = `${mine.width / mine.height}`;
      theirs.style.flexGrow = `${1.5 * (small.ratio ?? 1)}`;
    }
    const facts = el('dl', {}, hit?.relevance != null && fact('Relevance', hit.relevance.toFixed(2)), hit?.score != null && fact('Score', hit.score.toFixed(2)), hit?.box && fact('Where', whereIs(hit)), hit?.matches && fact('Matched', whatMatched(hit)), hit?.seed_id && fact('Because of', hit.seed_id));
    /** @param {string} text @param {string} title @param {() => void} onclick @param {boolean} [disabled] */
    const sign = (text, title, onclick, disabled) => el('button', { className: 'plain step', title, 'aria-label': title, onclick, disabled }, text);
    this.dialog.replaceChildren(this.closeButton, pair, el('div', { className: 'about' },
      el('div', {}, el('div', { className: 'name' }, el('h2', { id: 'viewer-name' }, id), el('button', { className: 'plain', 'aria-label': 'Copy the id', onclick: () => copy(id) }, 'Copy')), facts),
      el('p', { className: 'acts' },
        el('button', { className: 'main', onclick: () => this.act('like', id) }, 'More like this'),
        sign('+', 'More of this', () => this.act('more', id)),
        sign('−', 'Less of this', () => this.act('less', id)),
        pickBox(id),
        original && el('a', { className: 'plain', href: original, target: '_blank', rel: 'noopener noreferrer' }, 'Original'),
        sign('←', 'Picture before', () => this.step(-1), !before),
        sign('→', 'Next picture', () => this.step(1), !next))));
    if (!this.dialog.open) this.dialog.showModal();
    $('.main', this.dialog).focus({ focusVisible: false });
    if (!original || !(small.missing || small.foreign)) this.#sharpen(small, theirs, original, next);
    this.#tell(collection, id, facts, (lines) => small.missing || showLines(theirs, lines, hit, small.ratio ?? 1));
  }

  /** @param {string} collection @param {string} id @param {HTMLElement} facts @param {(lines: Rest.Line[]) => void} lay */
  async #tell(collection, id, facts, lay) {
    const { own, all, lines } = await details(collection, id);
    if (this.id !== id) return;
    for (const [name, value] of Object.entries(own)) facts.append(fact(name, readable(value)));
    // A whole text would leave no room for the picture.
    const read = lines.map(({ text }) => text).join('\n');
    const ofFile = Object.fromEntries(Object.entries(all).filter(([name, value]) => !(name in own) && name !== 'page_text' && value !== read));
    const text = `${all.page_text ?? read}`;
    if (text) sure($('.name', this.dialog)).append(el('button', { className: 'plain', onclick: () => copy(text) }, 'Copy the text'));
    if (read) lay(lines);
    for (const [name, text] of told(ofFile)) facts.append(fact(name, text));
  }

  /** Replaces the thumbnail in `figure` with the original once that is loaded: from the collection's URL, or else from the server.
   * @param {Thumbnail} small @param {HTMLElement} figure @param {string | null} original @param {Maybe<Hit>} next */
  async #sharpen({ collection, id, ratio = 1, missing, image }, figure, original, next) {
    const src = original ?? await served(collection, id, ratio).catch(() => undefined);
    const large = el('img', { alt: id, referrerPolicy: 'no-referrer', src });
    const loaded = src && await large.decode().then(() => true, () => false);
    const { width = Infinity } = (await details(collection, id)).all;
    if (this.id !== id || !figure.isConnected) return;
    if (loaded) figure.firstElementChild?.replaceWith(large);
    else if (!missing && Number(width) > image.naturalWidth) this.dialog.append(onlySmall(collection, src !== null));
    if (!loaded || original || !next) return;
    // The next picture is then sharp at once.
    const coming = thumbnail(collection, next.id);
    await coming.ready;
    if (this.id === id) served(collection, next.id, coming.ratio ?? 1).catch(() => {});
  }

  close() {
    this.id = null;
    if (this.dialog.open) this.dialog.close();
  }
}
