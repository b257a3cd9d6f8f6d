// The wheel and pinch gestures that the viewer and the embedding map share.

/** @typedef {{ x: number, y: number }} Position */

/** A pointer that moves farther than this drags instead of clicking. */
export const CLICK_TOLERANCE_PIXELS = 5;
const WHEEL_PIXELS_PER_LINE = 30;
const PINCH_SPEED_FACTOR = 4;
const MAX_WHEEL_PIXELS_PER_EVENT = 150;
const WHEEL_PIXELS_PER_ZOOM_DOUBLING = 280;

/**
 * @param {Position} a
 * @param {Position} b
 */
export const distance = (a, b) => Math.hypot(a.x - b.x, a.y - b.y);

/** @param {WheelEvent} event */
export function wheelZoomFactor({ deltaY, deltaMode, ctrlKey }) {
  // A nonzero `deltaMode` means that `deltaY` is not in pixels, so it is treated as a number of lines.
  // Browsers report a touchpad pinch as small wheel events with Ctrl.
  const pixels = Math.abs(deltaY) * (deltaMode ? WHEEL_PIXELS_PER_LINE : 1) * (ctrlKey ? PINCH_SPEED_FACTOR : 1);
  const doublings = Math.min(pixels, MAX_WHEEL_PIXELS_PER_EVENT) / WHEEL_PIXELS_PER_ZOOM_DOUBLING;
  return 2 ** (deltaY < 0 ? doublings : -doublings);
}

/**
 * Applies the movement of one finger of a pinch: pans with the midpoint of the two fingers, and zooms by the change in
 * their distance.
 * @param {{ pan(x: number, y: number): void, zoomBy(factor: number, anchor: Position): void }} camera
 * @param {Position} from
 * @param {Position} to
 * @param {Position} otherFinger
 */
export function applyPinch(camera, from, to, otherFinger) {
  const midpoint = { x: (to.x + otherFinger.x) / 2, y: (to.y + otherFinger.y) / 2 };
  camera.pan((to.x - from.x) / 2, (to.y - from.y) / 2);
  camera.zoomBy((distance(to, otherFinger) || 1) / (distance(from, otherFinger) || 1), midpoint);
}
