// Plays a video file from the server, or from the collection's URL template.
import { fetchJson, imagePath } from './api.js';
import { fileOfVideo } from './moments.js';
import { SeekBar } from './player_seek_bar.js';
import { getThumbnail, originalUrl } from './thumbnails.js';
import { el } from './ui.js';

/** A video that fails is loaded again with a new ticket, but at most once in this time. */
const MIN_RELOAD_INTERVAL_MS = 10000;
/** Browsers and ffprobe may estimate the length of a video differently by this much. */
const DURATION_TOLERANCE_SECONDS = 1;

/**
 * Returns the browser's time for the start of a video that has just loaded. Omma counts from the first frame, whereas a
 * browser may keep the file's timestamps. It then starts at a later time, or reports a longer duration.
 * @param {HTMLVideoElement} video
 * @param {number} length The video's length in seconds, or 0 if it is unknown.
 */
function findStartTime({ currentTime, duration }, length) {
  const excess = length && Number.isFinite(duration) ? duration - length : 0;
  return currentTime || (excess > DURATION_TOLERANCE_SECONDS ? excess : 0);
}

/**
 * Resolves to a URL of a frame's video that needs no API key. Rejects if the server cannot provide the file.
 * @param {PlayerContent} content
 */
export async function fetchVideoUrl({ collection, id, video }) {
  const externalUrl = originalUrl(collection, fileOfVideo(video));
  if (externalUrl) return externalUrl;
  /** @type {Rest.PlaybackTicket} */
  const { ticket } = await fetchJson(imagePath(collection, id, '/playback-ticket'));
  return imagePath(collection, id, `/playback?ticket=${ticket}`);
}

/**
 * @param {string} label Also selects the icon: see player.css.
 * @param {() => void} onclick
 */
const iconButton = (label, onclick) =>
  el('button', { className: 'icon', 'data-repeatable': true, title: label, ariaLabel: label, onclick });

/**
 * @param {HTMLElement} button
 * @param {string} label
 */
const setLabel = (button, label) => Object.assign(button, { title: label, ariaLabel: label });

export class VideoPlayback {
  video = el('video', { playsInline: true, onclick: () => this.#toggle() });
  playButton = iconButton('Play', () => this.#toggle());
  #isStopped = false;
  /** When the video was last loaded successfully. */
  #loadedAt = Infinity;
  /** The value of `video.currentTime` at position 0. */
  #startTime = 0;

  /**
   * @param {PlayerContent} content
   * @param {(error?: CaughtError) => void} onFailure Gets no error if it is the browser that cannot play the file.
   */
  constructor(content, onFailure) {
    const { video } = this;
    this.content = content;
    this.onFailure = onFailure;
    this.position = content.startSecond;
    this.seekBar = new SeekBar(content, (second) => {
      this.position = second;
      video.currentTime = this.#startTime + second;
    });

    const muteButton = iconButton('Mute', () => {
      video.muted = !video.muted;
    });
    const fullScreenButton = document.fullscreenEnabled && iconButton('Full screen', () => video.requestFullscreen());
    const controls = [this.playButton, this.seekBar.root, muteButton, fullScreenButton];
    this.controls = el('div', { className: 'controls' }, ...controls);

    video.poster = getThumbnail(content.collection, content.id).image.src;
    video.onplay = () => setLabel(this.playButton, 'Pause');
    video.onpause = () => setLabel(this.playButton, 'Play');
    video.onvolumechange = () => setLabel(muteButton, video.muted ? 'Unmute' : 'Mute');
    video.onfullscreenchange = () => video.toggleAttribute('controls', document.fullscreenElement === video);
    video.ontimeupdate = () => this.#onTimeUpdate();
    video.onloadedmetadata = () => this.#onLoaded();
    video.onerror = () => (Date.now() - this.#loadedAt > MIN_RELOAD_INTERVAL_MS ? this.#load() : this.#fail());
    this.#load();
  }

  /** Ends the playback and its download. */
  stop() {
    this.#isStopped = true;
    this.video.removeAttribute('src');
    this.video.load();
  }

  async #load() {
    this.#loadedAt = Infinity;
    try {
      const url = await fetchVideoUrl(this.content);
      if (!this.#isStopped) this.video.src = url;
    } catch (error) {
      this.#fail(/** @type {CaughtError} */ (error));
    }
  }

  #onLoaded() {
    const { video } = this;
    this.#startTime = findStartTime(video, this.content.duration);
    // For an MP4 file that starts late, Chrome's duration ends too early, and it would play another moment.
    const isUnreachable = this.#startTime + this.position > video.duration + DURATION_TOLERANCE_SECONDS;
    // A browser that lacks the video codec may still play the sound.
    if (!video.videoWidth || isUnreachable) {
      this.#fail();
      return;
    }

    this.#loadedAt = Date.now();
    if (Number.isFinite(video.duration)) this.seekBar.setRange(0, video.duration - this.#startTime);
    video.currentTime = this.#startTime + this.position;
    video.play().catch(({ name }) => {
      // Browsers allow sound only after the user has interacted with the page.
      if (name !== 'NotAllowedError') return;
      video.muted = true;
      this.#toggle();
    });
  }

  #onTimeUpdate() {
    if (this.video.readyState === HTMLMediaElement.HAVE_NOTHING) return;
    this.position = Math.max(0, this.video.currentTime - this.#startTime);
    this.seekBar.setPosition(this.position);
  }

  #toggle() {
    if (this.video.controls) return;
    if (this.video.paused) this.video.play().catch(() => {});
    else this.video.pause();
  }

  /** @param {CaughtError} [error] */
  #fail(error) {
    if (this.#isStopped) return;
    this.stop();
    this.onFailure(error);
  }
}
