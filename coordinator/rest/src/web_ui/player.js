// The viewer's video player. It plays a hit from the start of its moment, or else shows the video's stored frames.
import { Filmstrip } from './filmstrip.js';
import { fileOfVideo, formatSpan, parseFrameId } from './moments.js';
import { FrameBrowser, listFrames } from './player_frames.js';
import { fetchVideoUrl, VideoPlayback } from './player_video.js';
import { MIN_GOOD_MATCH_RELEVANCE } from './query.js';
import { el, nonNull } from './ui.js';

/** The number of moments to mark in a video that has no good match. */
const CLOSEST_MOMENT_COUNT = 3;
/** A browser may report a time just before the one that it was asked to seek to. */
const SEEK_TOLERANCE_SECONDS = 0.01;

/** @type {(a: { moment: Rest.Moment }, b: { moment: Rest.Moment }) => boolean} */
const areAdjacent = ({ moment: a }, { moment: b }) => a.start_second <= b.end_second && b.start_second <= a.end_second;

/**
 * Returns the moments to mark in the video of the frame `id`, in chronological order. A moment next to a better one is
 * left out, because all frames of a fixed camera may be good matches, and marks that fill the bar say nothing.
 * @param {Hit[]} hits
 * @param {string} id
 */
function selectMatches(hits, id) {
  const { video } = nonNull(parseFrameId(id));
  const inVideo = /** @type {PlayerContent['matches']} */ (hits.filter(({ moment }) => moment?.video === video));
  const peaks = inVideo.filter((hit) => !inVideo.some((other) => other.score > hit.score && areAdjacent(hit, other)));
  const good = peaks.filter(({ relevance = 0 }) => relevance >= MIN_GOOD_MATCH_RELEVANCE);
  const closest = peaks.sort((a, b) => b.score - a.score).slice(0, CLOSEST_MOMENT_COUNT);
  const marked = good.length ? good : closest;
  return inVideo
    .filter((hit) => hit.id === id || marked.includes(hit))
    .sort((a, b) => a.moment.start_second - b.moment.start_second);
}

/**
 * Returns the paragraphs that explain why a video is not played.
 * @param {string} collection
 * @param {CaughtError} [error]
 */
function explainFailure(collection, error) {
  if (!error) return ['This browser cannot play the video. Download it to watch it in another player.'];
  if (error.status !== 404) return [`The video could not be loaded. ${error.message}`];
  return [
    `To play videos, tell the server where they are: \`omma serve --originals ${collection}=FOLDER\``,
    'If that is already set, the file has moved or changed.',
  ];
}

export class Player {
  figure = el('figure', { className: 'player' });
  /** @type {VideoPlayback | undefined} */
  #playback;
  /** @type {FrameBrowser | undefined} */
  #frames;

  /**
   * @param {Thumbnail} thumbnail The frame to open.
   * @param {Rest.Attributes} attributes
   * @param {Hit[]} hits All hits of the search.
   */
  constructor(thumbnail, { duration, live }, hits) {
    const { collection, id } = thumbnail;
    const { video, second } = nonNull(parseFrameId(id));
    const matches = selectMatches(hits, id);
    const startSecond = matches.find((hit) => hit.id === id)?.moment.start_second ?? second;
    this.thumbnail = thumbnail;
    /** @type {PlayerContent} */
    this.content = {
      collection,
      id,
      video,
      startSecond,
      duration: Number(duration) || 0,
      isLive: live === true,
      matches,
    };
  }

  /** Resolves to the ID of the stored frame that stands for what is on screen. */
  async findCurrentFrame() {
    const { content } = this;
    if (this.#frames || !this.#playback) return this.#frames?.id ?? content.id;
    const [id] = await listFrames(content, '<=', this.#playback.position + SEEK_TOLERANCE_SECONDS, 1);
    return id ?? content.id;
  }

  /**
   * Starts the playback. The figure must be on the page.
   * @param {(id: string) => void} open Opens another hit.
   * @param {(explanation: string[], hasFile: boolean) => void} onFramesOnly
   */
  start(open, onFramesOnly) {
    const { collection, id, video, isLive, matches } = this.content;
    if (isLive) {
      this.#showFrames();
      onFramesOnly(['Omma stores the frames of a camera, but does not record it.'], false);
      return;
    }

    if (fileOfVideo(video) !== video) {
      this.#showFrames();
      onFramesOnly(['Browsers play only the first video track. Download the file to watch this one.'], true);
      return;
    }

    this.#playback = new VideoPlayback(this.content, (error) => {
      this.#showFrames();
      onFramesOnly(explainFailure(collection, error), !error);
    });
    this.figure.append(this.#playback.video, this.#playback.controls);
    this.#playback.playButton.focus({ focusVisible: false });
    if (matches.length < 2) return;

    const strip = new Filmstrip(collection, 'Matches in this video', open);
    const items = matches.map((hit) => ({ id: hit.id, label: formatSpan(hit.moment) }));
    this.figure.append(strip.root);
    strip.show(items, id);
  }

  stop() {
    this.#playback?.stop();
  }

  /** Saves the video file. The browser streams it to disk, because it may not fit into memory. */
  async download() {
    const href = await fetchVideoUrl(this.content);
    el('a', { href, download: fileOfVideo(this.content.video).split('/').at(-1), target: '_blank' }).click();
  }

  #showFrames() {
    const hadFocus = this.figure.contains(document.activeElement);
    this.#frames = new FrameBrowser(this.content);
    this.figure.replaceChildren(this.#frames.image, this.#frames.controls, this.#frames.strip.root);
    if (hadFocus) this.figure.closest('dialog')?.focus();
  }
}
