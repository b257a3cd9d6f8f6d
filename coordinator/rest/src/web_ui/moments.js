// Describes video frames, and moments: the parts of a video that match a search.

/**
 * Splits the ID of a frame, such as `clip.mp4#t=12.0`, into its video and its time. Returns null for other images.
 * @param {string} id
 */
export function parseFrameId(id) {
  const match = /^(.*)#t=(\d+\.\d)$/.exec(id);
  return match && { video: match[1], second: Number(match[2]) };
}

/**
 * Returns the ID of the file that a video is in. It differs for a further video track, such as `drive.mp4#track=2`.
 * @param {string} video
 */
export const fileOfVideo = (video) => video.replace(/#track=[2-9]$/, '');

/**
 * Formats a position in a video, such as "1:34". The seconds of a live camera are a Unix time, and become a time of
 * day.
 * @param {number} seconds
 */
export function formatTime(seconds, isLive = false) {
  if (isLive) return new Date(seconds * 1000).toLocaleTimeString('en-GB');
  const hours = Math.floor(seconds / 3600);
  const minutes = Math.floor((seconds / 60) % 60);
  const rest = Math.floor(seconds % 60);
  const pad = (/** @type {number} */ n) => `${n}`.padStart(2, '0');
  return hours ? `${hours}:${pad(minutes)}:${pad(rest)}` : `${minutes}:${pad(rest)}`;
}

/**
 * Formats the start and the end of a moment, such as "1:34–1:58".
 * @param {Rest.Moment} moment
 */
export function formatSpan(moment) {
  const start = formatTime(moment.start_second, moment.live);
  const end = formatTime(moment.end_second, moment.live);
  return start === end ? start : `${start}–${end}`;
}

/**
 * Returns the name under which a hit is shown, such as "cam2.mp4, 1:34–1:58".
 * @param {Hit} hit
 */
export function hitTitle({ id, moment }) {
  return moment ? `${moment.video}, ${formatSpan(moment)}` : (parseFrameId(id)?.video ?? id);
}

/**
 * Returns the name of an image, or of a part of a file, such as "safari.mp4, 0:04" or "scan.pdf, page 2".
 * @param {string} id
 */
export function partTitle(id, isLive = false) {
  const frame = parseFrameId(id);
  return frame ? `${frame.video}, ${formatTime(frame.second, isLive)}` : id.replace(/#page=(\d+)$/, ', page $1');
}
