// Generates the files of the tests. A seed always gives the same picture, and different seeds are not duplicates.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { crc32, deflateSync } from 'node:zlib';

/** A picture is a square grid of this many colored cells on each side. */
const GRID_SIZE = 6;

/**
 * Returns a generator of random numbers in [0, 1) (Mulberry32).
 * @param {number} seed
 */
export function seededRandom(seed) {
  let state = seed;
  return () => {
    state = (state + 0x6d2b79f5) | 0;
    let bits = Math.imul(state ^ (state >>> 15), state | 1);
    bits ^= bits + Math.imul(bits ^ (bits >>> 7), bits | 61);
    return ((bits ^ (bits >>> 14)) >>> 0) / 2 ** 32;
  };
}

/**
 * Returns the RGB color of each cell of a picture, row by row.
 * @param {number} seed
 */
function cellColors(seed) {
  const random = seededRandom(seed);
  return Array.from({ length: GRID_SIZE ** 2 }, () => [0, 0, 0].map(() => Math.floor(random() * 256)));
}

/**
 * Returns a PNG file. With `color`, it has only that RGB color.
 * @param {number} seed
 * @param {{ width?: number, height?: number, color?: number[] }} options
 */
export function png(seed, { width = 96, height = 72, color } = {}) {
  const colors = cellColors(seed);
  // Each row begins with its filter type, which is 0.
  const rowLength = 1 + 3 * width;
  const rows = Buffer.alloc(height * rowLength);
  for (let y = 0; y < height; y++) {
    for (let x = 0; x < width; x++) {
      const cell = Math.floor((y * GRID_SIZE) / height) * GRID_SIZE + Math.floor((x * GRID_SIZE) / width);
      rows.set(color ?? colors[cell], y * rowLength + 1 + 3 * x);
    }
  }

  /** @param {number} value */
  const uint32 = (value) => Buffer.of(value >>> 24, value >>> 16, value >>> 8, value);
  /** @type {(type: string, ...parts: Buffer[]) => Buffer} */
  const chunk = (type, ...parts) => {
    const body = Buffer.concat([Buffer.from(type), ...parts]);
    return Buffer.concat([uint32(body.length - 4), body, uint32(crc32(body))]);
  };
  return Buffer.concat([
    Buffer.from('\x89PNG\r\n\x1a\n', 'latin1'),
    chunk('IHDR', uint32(width), uint32(height), Buffer.of(8, 2, 0, 0, 0)),
    chunk('IDAT', deflateSync(rows)),
    chunk('IEND'),
  ]);
}

/**
 * Returns a PDF file with one page for each seed.
 * @param {number[]} seeds
 */
export function pdf(seeds) {
  const pageReferences = seeds.map((_, page) => `${3 + 2 * page} 0 R`).join(' ');
  const objects = ['<</Type/Catalog/Pages 2 0 R>>', `<</Type/Pages/Kids[${pageReferences}]/Count ${seeds.length}>>`];
  for (const seed of seeds) {
    const cells = cellColors(seed).map((color, cell) => {
      const fill = color.map((channel) => (channel / 255).toFixed(3)).join(' ');
      return `${fill} rg ${(cell % GRID_SIZE) * 30} ${Math.floor(cell / GRID_SIZE) * 40} 30 40 re f`;
    });
    const drawing = cells.join('\n');
    const box = `[0 0 ${GRID_SIZE * 30} ${GRID_SIZE * 40}]`;
    objects.push(`<</Type/Page/Parent 2 0 R/MediaBox${box}/Contents ${objects.length + 2} 0 R>>`);
    objects.push(`<</Length ${drawing.length}>>\nstream\n${drawing}\nendstream`);
  }

  let body = '%PDF-1.4\n';
  let table = `xref\n0 ${objects.length + 1}\n0000000000 65535 f \n`;
  for (const [index, object] of objects.entries()) {
    table += `${String(body.length).padStart(10, '0')} 00000 n \n`;
    body += `${index + 1} 0 obj\n${object}\nendobj\n`;
  }
  return Buffer.from(
    `${body}${table}trailer\n<</Size ${objects.length + 1}/Root 1 0 R>>\nstartxref\n${body.length}\n%%EOF\n`,
  );
}

/**
 * Writes a video that shows the picture of each seed for two seconds. Every browser plays `.webm`.
 * @param {string} path
 * @param {number[]} seeds
 */
export function writeVideo(path, seeds, size = { width: 192, height: 144 }) {
  const input = Buffer.concat(seeds.map((seed) => png(seed, size)));
  const args = '-loglevel error -y -f image2pipe -framerate 0.5 -i - -r 5 -pix_fmt yuv420p'.split(' ');
  execFileSync('ffmpeg', [...args, path], { input });
}

/**
 * Returns a JPEG photo that the built-in model recognizes.
 * @param {'cat' | 'cup' | 'rocket'} name
 */
export const photo = (name) => readFileSync(new URL(`../../tests/cluster/real_models/${name}.jpg`, import.meta.url));
