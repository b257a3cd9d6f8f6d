// Shows the images of a duplicate group side by side, each with its status and its differences from the kept copy.
//
// Two images of a group have special roles, and one image may have both:
// - The kept copy is the best image, which the user is advised to keep.
// - The representative is the first image. The `relation` of every other image compares it with the representative.
//   For example, `relation.is_whole` marks an uncropped image from which the representative was cropped.
import { buildKeepDecision, findKeptCopy, getRelation, isDecided, isHidden, memberName } from './duplicate_group.js';
import { corners, loadPreview, svg, svgImage, transformBetween } from './duplicate_image.js';
import { parseFrameId } from './moments.js';
import { $, el, formatNumber, formatValue, nonNull, pluralize, sleep } from './ui.js';

/** @typedef {HTMLLIElement & { image: Rest.Duplicate, ready?: Promise<void> }} Card */
/** @typedef {(image: Rest.Duplicate) => void} OnSelect */

/** Groups with more images than this use a grid of small cards instead of a single row. */
const MAX_LARGE_CARDS = 4;

/** @type {Record<string, string>} */
const KEEP_REASONS = {
  not_cropped: 'is not cropped',
  not_edited: 'is not edited',
  more_pixels: 'has a higher resolution',
  not_upscaled: 'is not upscaled',
  not_damaged: 'is not damaged',
  not_missing: 'still exists on disk',
  more_metadata: 'has more metadata',
};

/** @type {Record<string, string>} */
const REVIEW_REASONS = {
  ambiguous: 'Either could be the original.',
  fine_detail: 'Fine details may differ.',
  same_file: 'This is a link to the same file.',
  last_copy: 'No other intact copy remains.',
  unknown_location: 'Their locations may differ.',
};

/** @type {Record<string, string>} */
const DIFFERENCE_LABELS = {
  grayscale: 'one is grayscale',
  brightness: 'brighter or darker',
  sharpness: 'different sharpness',
  overlay: 'caption or watermark',
  colors: 'different colors',
  content: 'different content',
  partial: 'mostly unchanged',
};

const KIND_LABELS = {
  identical: 'Identical',
  same_image: 'Same image',
  part_of: 'Cropped',
  similar_shot: 'Similar shot',
};
const MIN_CARD_ASPECT_RATIO = 0.5;
const MAX_CARD_ASPECT_RATIO = 3;
const MAX_THUMBNAILS_TO_AWAIT = 30;
const THUMBNAIL_TIMEOUT_MS = 1000;

/** @param {string} id */
const fileName = (id) => id.slice(id.lastIndexOf('/') + 1) || id;

/** @param {number} bytes */
export function formatBytes(bytes) {
  if (bytes < 1e6) return `${Math.round(bytes / 1e3) || 1} KB`;
  if (bytes < 1e9) return `${(bytes / 1e6).toFixed(1)} MB`;
  return `${(bytes / 1e9).toFixed(1)} GB`;
}

/**
 * Explains why a duplicate needs review. Returns undefined if its listed differences already explain it.
 * @param {Rest.Duplicate} image
 */
function describeReviewReason({ id, review_reason: reason, reason: keepReason, extras }) {
  if (reason === 'ambiguous' && keepReason === 'more_pixels') return 'It is smaller, but may be the original.';
  // `extras` lists what this image has and the kept copy lacks.
  if (extras?.length === 1 && extras[0] === 'pixels') return 'Its higher resolution may hold more detail.';
  if (reason === 'extra_data') {
    const labels = extras.map((name) => {
      if (name === 'pages' && parseFrameId(id)) return 'other frames';
      return name === 'taken' ? 'date' : name.replaceAll('_', ' ');
    });
    return `The kept copy lacks its ${labels.join(', ')}.`;
  }
  return REVIEW_REASONS[reason];
}

/**
 * Explains why the kept copy was chosen.
 * @param {DuplicateGroup} group
 */
function describeKeepReason({ images }) {
  // An image's `reason` says why the kept copy was preferred to that image.
  const reasons = images.map(({ reason }) => reason);
  const phrases = Object.keys(KEEP_REASONS)
    .filter((reason) => reasons.includes(reason))
    .map((reason) => KEEP_REASONS[reason]);
  if (phrases.length) return `It ${phrases.slice(0, 2).join(' and ')}`;
  if (reasons.includes('decided')) return 'Chosen manually';
  return reasons.includes('first_id') ? 'Same quality, shorter or earlier name' : '';
}

/**
 * @param {Rest.Duplicate} image
 * @param {Rest.Relation} relation
 */
function describeKind(image, { kind, is_whole: isWhole }) {
  // A video or document is a part of another if the collection lacks some of its frames or pages.
  if (image.file_id && kind === 'part_of') return isWhole ? 'Complete' : 'Incomplete';
  return isWhole ? 'Uncropped' : KIND_LABELS[kind];
}

/**
 * Describes how an image relates to the kept copy, such as "Same image: mirrored, 25 % of the pixels".
 * @param {DuplicateGroup} group
 * @param {Rest.Duplicate} image
 */
export function describeRelation(group, image, keptCopy = findKeptCopy(group)) {
  const relation = getRelation(group, image, keptCopy);
  if (!relation) return describeKeepReason(group);
  const twin = group.images.find(({ id }) => id === image.identical_to);
  if (twin) return `Identical to ${fileName(memberName(twin))}`;

  const [representative] = group.images;
  const other = image === representative ? keptCopy : representative;

  /** @param {Rest.Duplicate} image */
  const pixels = ({ file_attributes: { width, height } = {} }) => Number(width) * Number(height);
  // Differences in resolution of up to 5 % are not mentioned.
  const pixelRatio = relation.kind === 'same_image' ? pixels(image) / pixels(other) : 1;
  const differences = [
    ...(relation.differences ?? []).map((name) => DIFFERENCE_LABELS[name] ?? name),
    pixelRatio < 0.95 && `${Math.max(1, Math.round(pixelRatio * 100))}\u00a0% of the pixels`,
    pixelRatio > 1.05 && 'higher resolution',
  ].filter(Boolean);
  const kind = describeKind(image, relation);
  const comparisonNote =
    other !== keptCopy && keptCopy.relation?.kind !== 'identical'
      ? ` (compared with ${fileName(memberName(other))})`
      : '';
  return `${kind}${differences.length ? `: ${differences.join(', ')}` : ''}${comparisonNote}`;
}

/**
 * Renders an image's file metadata, and emphasizes the values that differ from the kept copy.
 * @param {Rest.Duplicate} image
 * @param {Rest.Duplicate} keptCopy
 */
function renderMetadata(image, keptCopy) {
  /** @param {Rest.Duplicate} image */
  const formatMetadata = ({
    id,
    file_id: fileId,
    file_attributes: { width, height, bytes, format, taken, camera, pages },
  }) => [
    width && height && `${formatNumber(width)} × ${formatNumber(height)}`,
    bytes && formatBytes(bytes),
    fileId && parseFrameId(id) ? 'Video' : format,
    taken && formatValue(taken),
    camera,
    fileId && pages && !parseFrameId(id) && pluralize(pages, 'page'),
  ];

  const values = formatMetadata(image);
  const keptValues = formatMetadata(keptCopy);
  const dateIndex = 3;
  if (keptValues[dateIndex]) values[dateIndex] ??= 'no date';
  return el(
    'p',
    { className: 'file-metadata' },
    ...values.flatMap((text, i) => (text ? [el(text === keptValues[i] ? 'span' : 'em', {}, text), ' '] : [])),
  );
}

/** @param {Rest.Duplicate} image */
export function statusLabel(image) {
  if (isHidden(image)) return 'Hidden';
  if (!image.keep) return 'Duplicate';
  if (isDecided(image)) return 'Kept';
  return image.verdict === 'review' ? 'Review' : 'Keep';
}

/**
 * Returns the label of the Keep button. Keeping an image does not hide the copies that need review.
 * @param {DuplicateGroup} group
 * @param {Rest.Duplicate} selected
 */
export function keepButtonLabel(group, selected) {
  const hideCount = buildKeepDecision(group, selected).hide.length;
  return hideCount ? `Keep this, hide ${formatNumber(hideCount)}` : 'Keep all';
}

const STATUS_CLASSES = {
  Hidden: 'is-hidden',
  Duplicate: 'redundant',
  Kept: 'kept',
  Keep: 'kept',
  Review: 'needs-review',
};

/**
 * Returns the outlines to draw on `image`. Each outline marks the area that a cropped copy shows.
 * @param {DuplicateGroup} group
 * @param {Rest.Duplicate} image
 * @param {Rest.Duplicate} keptCopy
 */
function cropOutlines({ images }, image, keptCopy) {
  // A light line on top of a dark one is visible on any background.
  /**
   * @param {Rest.Duplicate} crop
   * @param {number[][]} points
   */
  const outline = (crop, points) =>
    svg('g', { 'data-crop': images.indexOf(crop) }, svg('polygon', { points }), svg('polygon', { points }));
  // If the representative was cropped from this image, outline the representative's area.
  if (image.relation?.is_whole) return image.relation.box ? [outline(image, corners(image.relation.box))] : [];
  // Crops of the representative are outlined on only one image, normally the kept copy. If the kept copy shows a
  // different area than the representative (`part_of`), they are outlined on the representative, `images[0]`.
  if (image !== (keptCopy.relation?.kind === 'part_of' ? images[0] : keptCopy)) return [];
  const crops = images.filter(({ relation }) => relation?.box && relation.kind === 'part_of' && !relation.is_whole);
  return crops.map((crop) => outline(crop, corners(nonNull(crop.relation?.box), transformBetween(images[0], image))));
}

/**
 * @param {string} collection
 * @param {DuplicateGroup} group
 * @param {Rest.Duplicate} image
 * @param {Rest.Duplicate} keptCopy
 * @param {OnSelect} onSelect
 */
function renderCard(collection, group, image, keptCopy, onSelect) {
  const name = memberName(image);
  const status = statusLabel(image);
  const description = describeRelation(group, image, keptCopy);
  const button = el('button', {
    className: 'card-image',
    'aria-label': `${name}. ${status}. ${description}`,
    onclick: () => onSelect(image),
  });
  const root = /** @type {Card} */ (
    el(
      'li',
      { className: `card ${STATUS_CLASSES[status]}` },
      button,
      el(
        'div',
        {},
        el('p', { className: 'verdict' }, el('b', {}, status), ' ', el('span', {}, description)),
        ...(status === 'Review' && describeReviewReason(image)
          ? [el('p', { className: 'review-reason' }, describeReviewReason(image))]
          : []),
        el(
          'p',
          { className: 'file', title: name },
          el('span', {}, name.slice(0, -fileName(name).length)),
          el('bdi', {}, fileName(name)),
        ),
        renderMetadata(image, keptCopy),
      ),
    )
  );

  root.image = image;
  root.ready = loadPreview(collection, image.id).then((preview) => {
    if (!preview) return button.append('No thumbnail');
    const { aspectRatio } = preview;
    root.style.setProperty(
      '--ratio',
      `${Math.min(MAX_CARD_ASPECT_RATIO, Math.max(MIN_CARD_ASPECT_RATIO, aspectRatio))}`,
    );
    const content = svg(
      'g',
      { transform: `scale(${aspectRatio} 1)` },
      svgImage(preview, { useOriginal: group.images.length <= MAX_LARGE_CARDS }),
      ...cropOutlines(group, image, keptCopy),
    );
    return button.append(svg('svg', { viewBox: `0 0 ${aspectRatio} 1`, 'aria-hidden': true }, content));
  });
  return root;
}

/**
 * Renders a group's cards: the kept copy first, then duplicates of the given `kind`, then the rest. Waits briefly for
 * the first thumbnails.
 * @param {string} collection
 * @param {DuplicateGroup} group
 * @param {Rest.DuplicateKind} kind
 * @param {OnSelect} onSelect
 */
export async function renderCards(collection, group, kind, onSelect) {
  const keptCopy = findKeptCopy(group);

  /** @param {Rest.Duplicate} image */
  const rank = (image) => {
    if (image === keptCopy) return 0;
    return getRelation(group, image, keptCopy)?.kind === kind ? 1 : 2;
  };
  // Preserve the order when a decision changes the kept copy.
  const ranked = group.images.toSorted((a, b) => rank(a) - rank(b)).map(({ id }) => id);
  group.order = [...new Set([...(group.order ?? []), ...ranked])];
  const byId = new Map(group.images.map((image) => [image.id, image]));
  const cards = group.order
    .filter((id) => byId.has(id))
    .map((id) => renderCard(collection, group, nonNull(byId.get(id)), keptCopy, onSelect));
  const thumbnails = Promise.all(cards.slice(0, MAX_THUMBNAILS_TO_AWAIT).map(({ ready }) => ready));
  await Promise.race([thumbnails, sleep(THUMBNAIL_TIMEOUT_MS)]);

  return el(
    'ul',
    { className: cards.length > MAX_LARGE_CARDS ? 'cards many' : 'cards', 'aria-label': 'Images in this group' },
    ...cards,
  );
}

/** @param {Element} list */
export const getCards = (list) => /** @type {Card[]} */ ([...list.children]);

/**
 * Highlights the card of the selected image, and its outline if it is a crop. Returns the card's button.
 * @param {Element} list
 * @param {DuplicateGroup} group
 * @param {Rest.Duplicate} selected
 */
export function highlightCard(list, group, selected) {
  let selectedButton = null;
  for (const card of getCards(list)) {
    const { image } = card;
    const button = $('.card-image', card);
    Object.assign(button, { ariaPressed: image === selected, tabIndex: image === selected ? 0 : -1 });
    if (image === selected) selectedButton = button;
  }

  const outlines = /** @type {SVGElement[]} */ ([...list.querySelectorAll('[data-crop]')]);
  const selectedOutline = outlines.find(({ dataset }) => group.images[Number(dataset.crop)] === selected);
  for (const outline of outlines) {
    outline.classList.toggle('faint', Boolean(selectedOutline) && outline !== selectedOutline);
  }
  return selectedButton;
}
