// Shows the stored frames of a video that cannot be played.
import { listImagesWithPost, quoteString } from './api.js';
import { coalesceCalls } from './coalesce.js';
import { Filmstrip, STRIP_RADIUS } from './filmstrip.js';
import { formatTime, parseFrameId } from './moments.js';
import { SeekBar } from './player_seek_bar.js';
import { getThumbnail } from './thumbnails.js';
import { el, nonNull, showToast } from './ui.js';

/** @param {string} id */
const secondOf = (id) => nonNull(parseFrameId(id)).second;

/**
 * Returns the IDs of up to `count` frames, starting with the nearest: those up to a time, or those after it.
 * @param {PlayerContent} content
 * @param {'<=' | '>'} comparison
 * @param {number} second
 * @param {number} count
 */
export async function listFrames({ collection, video }, comparison, second, count) {
  const filter = `video = ${quoteString(video, "'")} and second ${comparison} ${second.toFixed(3)}`;
  const order = comparison === '>' ? 'second' : '-second';
  const { images } = await listImagesWithPost(collection, { filter, order_by: order, page_size: count });
  return images.map(({ id }) => id).filter((id) => parseFrameId(id)?.video === video);
}

export class FrameBrowser {
  image = el('img', { alt: '', draggable: false });
  #update = coalesceCalls(
    () => this.#showFrames(),
    ({ message }) => showToast(message),
  );

  /** @param {PlayerContent} content */
  constructor(content) {
    this.content = content;
    /** The ID of the frame on display. */
    this.id = content.id;
    this.position = secondOf(content.id);
    this.seekBar = new SeekBar(content, (second) => this.#seek(second));
    this.controls = el('div', { className: 'controls' }, this.seekBar.root);
    this.strip = new Filmstrip(content.collection, 'Frames', (id) => this.#seek(secondOf(id)));
    this.#showImage(content.id);
    this.#update();
  }

  /** @param {number} second */
  #seek(second) {
    this.position = second;
    this.#update();
  }

  async #showFrames() {
    const { position, content } = this;
    const [earlier, later] = await Promise.all([
      listFrames(content, '<=', position, STRIP_RADIUS),
      listFrames(content, '>', position, STRIP_RADIUS),
    ]);
    const ids = [...earlier.reverse(), ...later];
    if (!ids.length) return;

    this.#showImage(ids.findLast((id) => secondOf(id) <= position) ?? ids[0]);
    this.strip.show(
      ids.map((id) => this.#toStripItem(id)),
      this.id,
    );
    // A camera has no duration, so its bar spans the frames of the strip. The range is fixed during a drag.
    if (!content.duration && !this.controls.matches(':active')) {
      this.seekBar.setRange(secondOf(ids[0]), secondOf(nonNull(ids.at(-1))));
    }
    this.seekBar.setPosition(this.position);
  }

  /** @param {string} id */
  #toStripItem(id) {
    const { matches, isLive } = this.content;
    const second = secondOf(id);
    // A moment's end is inclusive for a live camera, and exclusive for a video file.
    const contains = (/** @type {Rest.Moment} */ { start_second: start, end_second: end }) =>
      second >= start && (isLive ? second <= end : second < end);
    return { id, label: formatTime(second, isLive), isMatch: matches.some(({ moment }) => contains(moment)) };
  }

  /** @param {string} id */
  async #showImage(id) {
    this.id = id;
    const thumbnail = getThumbnail(this.content.collection, id);
    await thumbnail.details;
    if (this.id === id) Object.assign(this.image, { src: thumbnail.image.src, alt: id });
  }
}
