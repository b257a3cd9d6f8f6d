// The cluster status view: a health summary, followed by nodes, replicas and jobs.
//
// A group is a Raft group: either a shard group, which stores images, or the metadata group. Images are assigned to
// shard groups by hash slot.
import { getClusterStatus, listJobs, listMoves } from './api.js';
import { POLL_TIMEOUT_MS } from './catalog.js';
import { groupName, requestStats, shortNames, summarizeHealth } from './health.js';
import { JobList } from './jobs.js';
import { LiveQuery } from './live.js';
import {
  $,
  compact,
  el,
  formatDuration,
  formatList,
  formatMegabytes,
  formatNumber,
  pluralize,
  renderWithInlineCode,
  setText,
} from './ui.js';

const POLL_INTERVAL_MS = 2000;
/** How long the status waits for moves and jobs, which cannot be listed without a quorum. */
const DETAILS_TIMEOUT_MS = 3000;
const IDLE_POLL_INTERVAL_MS = 30000;
/** Delays the first status request, so that it does not compete with the first thumbnails. */
const INITIAL_DELAY_MS = 1000;
/** The time window for request rates and latencies. */
const RATE_WINDOW_MS = 30000;
const METADATA_GROUP_ID = 0;

/** @typedef {Map<string, string>} NodeNames Maps node IDs to short display names. */

/**
 * @param {string} kind The dot's CSS class: 'leader', 'offline', 'pending', or '' for a follower.
 * @param {string} label
 */
const statusDot = (kind, label) =>
  el('span', { className: `dot ${kind}`, role: 'img', 'aria-label': label, title: label });

/**
 * Describes a node's models: which are loaded, still loading, or failed.
 * @param {Rest.Node} node
 */
function modelLines({ models = [] }) {
  const loaded = models.filter((model) => model.loaded).map(({ name }) => name);
  const unloaded = models
    .filter((model) => !model.loaded)
    .map(({ name, error }) => (error ? `failed to load ${name}: ${error}` : `loading ${name}`));
  return compact([loaded.length && `models: ${formatList(loaded)}`, ...unloaded]).map((line) => el('small', {}, line));
}

/**
 * Returns whether a node leads a group. The Raft role is not enough, because a leader that has lost its quorum keeps
 * the role.
 * @param {Rest.Group} group
 * @param {string} nodeId
 */
const isLedBy = (group, nodeId) => group.leader_node_id === nodeId && group.health !== 'unavailable';

/**
 * @param {Rest.Node} node
 * @param {string | undefined} name
 * @param {Rest.Cluster} cluster
 */
function nodeRow(node, name, { nodes, groups, version }) {
  const leaderCount = groups.filter((group) => isLedBy(group, node.node_id)).length;
  const thumbnailBytes = groups
    .flatMap(({ replicas }) => replicas)
    .filter(({ node_id: id }) => id === node.node_id)
    .reduce((sum, { thumbnail_bytes: bytes }) => sum + bytes, 0);
  const details = node.reachable
    ? [
        node.uptime && `up for ${formatDuration(node.uptime)}`,
        leaderCount && nodes.length > 1 && `leader of ${pluralize(leaderCount, 'group')}`,
        node.encoder?.device && `encodes on ${node.encoder.device}`,
        thumbnailBytes && `${formatMegabytes(thumbnailBytes)} of thumbnails`,
        node.zone && `zone ${node.zone}`,
        node.version !== version && `version ${node.version}`,
      ]
    : ['offline', node.zone && `zone ${node.zone}`];

  if (node.state && !['active', 'unspecified'].includes(node.state)) details.unshift(node.state);
  return el(
    'li',
    { className: node.reachable ? '' : 'offline' },
    el('b', {}, name),
    name !== node.address && el('span', {}, node.address),
    el(
      'small',
      {},
      compact(details)
        .map((detail) => detail.replaceAll(' ', '\u00a0'))
        .join(', '),
    ),
    ...modelLines(node),
  );
}

/**
 * @param {Rest.Replica} replica
 * @param {Rest.Group} group
 */
function describeReplica({ node_id: nodeId, reachable, role }, group) {
  if (!reachable) return { className: 'offline', label: 'offline' };
  if (isLedBy(group, nodeId)) return { className: 'leader', label: 'leader' };
  if (role === 'leader') return { className: 'pending', label: 'former leader' };
  if (role === 'follower') return { className: '', label: 'follower' };
  return { className: 'pending', label: role === 'learner' ? 'learner' : 'candidate' };
}

/**
 * @param {Rest.Group} group
 * @param {number} reachableCount
 */
function describeSyncState({ sync_state: state, health, replicas }, reachableCount) {
  if (health === 'unavailable') return 'unavailable';
  if (state === 'catching_up') return 'catching up';
  if (state === 'diverged') return 'diverged';
  if (state !== 'in_sync') return 'unknown';
  if (reachableCount === 1) return replicas.length === 1 ? 'single replica' : '1 online';
  return reachableCount < replicas.length ? `${reachableCount} in sync` : 'in sync';
}

/**
 * @param {Rest.Group} group
 * @param {Rest.Node[]} nodes
 * @param {NodeNames} names
 */
function groupRow(group, nodes, names) {
  const cells = nodes.map((node) => {
    const replica = group.replicas.find(({ node_id: id }) => id === node.node_id);
    if (!replica) return el('td');
    const { className, label } = describeReplica(replica, group);
    return el('td', {}, statusDot(className, `${names.get(node.node_id)}: ${label}`));
  });
  const reachableReplicas = group.replicas.filter(({ reachable }) => reachable);
  const imageCount = Math.max(0, ...reachableReplicas.map(({ image_count: n }) => Number(n)));
  // A digest is a checksum of a replica's data. Show the first six characters of each distinct digest.
  const digests = [...new Set(reachableReplicas.map(({ digest }) => digest.slice(0, 6)))];
  const syncState = describeSyncState(group, reachableReplicas.length);
  return el(
    'tr',
    {},
    el('th', { scope: 'row' }, groupName(group)),
    ...cells,
    el('td', { className: 'number' }, group.group_id === METADATA_GROUP_ID ? '' : formatNumber(imageCount)),
    el(
      'td',
      { className: ['diverged', 'unavailable'].includes(syncState) ? 'alarm' : '' },
      syncState,
      ' ',
      el('code', { title: 'Data digest' }, digests.join(' ')),
    ),
  );
}

/**
 * Formats a latency. `ms` is undefined if it exceeds the largest histogram bucket, as with long-lived streams.
 * @param {number} [ms]
 */
const formatLatency = (ms) => (ms ? `${formatNumber(ms)} ms` : '–');

/** @param {ReturnType<typeof requestStats>[number]} request */
function requestRow({ name, rate, median, p99 }) {
  return el(
    'tr',
    {},
    el('th', { scope: 'row' }, name),
    ...[rate ? rate.toFixed(1) : '–', formatLatency(median), formatLatency(p99)].map((text) =>
      el('td', { className: 'number' }, text),
    ),
  );
}

/**
 * @param {Rest.Move | Rest.SlotMove} move
 * @param {NodeNames} names
 */
function moveRow(move, names) {
  const isReplicaMove = 'to_node_id' in move;
  const from = isReplicaMove ? names.get(move.from_node_id) : `group ${move.from_group_id}`;
  const to = isReplicaMove ? names.get(move.to_node_id) : `group ${move.to_group_id}`;
  const title = isReplicaMove ? groupName(move) : pluralize(move.slot_count, 'slot');
  return el(
    'li',
    {},
    el('b', {}, title),
    // If the replication factor changes, a replica has no source or no target.
    from && to ? `${from} → ${to}` : from ? `removing from ${from}` : `adding to ${to}`,
    el('small', {}, `${move.phase}, ${formatNumber(move.done)} of ${pluralize(move.total, 'image')}`),
    el('progress', { max: move.total || 1, value: move.done, 'aria-label': title }),
  );
}

/**
 * @param {Rest.Cluster} status
 * @param {NodeNames} names
 * @param {Partial<Rest.Moves>} allMoves
 * @param {ReturnType<typeof requestStats>} requests
 */
function renderDetails(status, names, { moves = [], slot_moves: slotMoves = [] }, requests) {
  const { nodes = [], groups = [], read_replicas: readReplicas = [] } = status;

  /** @param {string | undefined} text */
  const headerCell = (text, className = '') => el('th', { scope: 'col', className }, text);

  /**
   * @param {string} name
   * @param {Child[]} headers
   * @param {Child[]} rows
   */
  const table = (name, headers, rows) =>
    el(
      'div',
      { className: 'table-scroll', tabIndex: 0, role: 'region', 'aria-label': name },
      el('table', {}, el('thead', {}, el('tr', {}, el('td'), ...headers)), el('tbody', {}, ...rows)),
    );

  const activeMoves = [...moves, ...slotMoves];
  return el(
    'div',
    { className: 'cluster-details' },
    el(
      'section',
      {},
      el('h2', {}, 'Nodes'),
      el('ul', { className: 'nodes' }, ...nodes.map((node) => nodeRow(node, names.get(node.node_id), status))),
      readReplicas.length > 0 && el('h2', {}, 'Read replicas'),
      readReplicas.length > 0 &&
        el('ul', { className: 'nodes' }, ...readReplicas.map((node) => nodeRow(node, node.address, status))),
      activeMoves.length > 0 && el('h2', {}, 'Moves in progress'),
      el('ul', { className: 'nodes' }, ...activeMoves.map((move) => moveRow(move, names))),
      status.version && el('p', { className: 'legend' }, `Version ${status.version}`),
    ),
    el(
      'section',
      {},
      el('h2', {}, 'Replicas'),
      table(
        'Replicas of each group',
        [
          ...nodes.map((node) => headerCell(names.get(node.node_id))),
          headerCell('Images', 'number'),
          headerCell('State'),
        ],
        groups.map((group) => groupRow(group, nodes, names)),
      ),
      el(
        'p',
        { className: 'legend', 'aria-hidden': 'true' },
        statusDot('leader', ''),
        'leader',
        statusDot('', ''),
        'follower',
        statusDot('pending', ''),
        'learner, candidate or former leader',
        statusDot('offline', ''),
        'offline',
      ),
      requests.length > 0 && el('h2', {}, 'Requests'),
      requests.length > 0 &&
        table(
          'Requests',
          ['Per second', 'Median', '99th percentile'].map((text) => headerCell(text, 'number')),
          requests.map(requestRow),
        ),
    ),
  );
}

export class ClusterView {
  isVisible = false;
  /**
   * Recent statuses, from which request rates are computed.
   * @type {{ status: Rest.Cluster, receivedAt: number }[]}
   */
  history = [];

  /**
   * @param {HTMLElement} root
   * @param {HTMLElement} link The navigation link to this view, which also shows whether the cluster is healthy.
   */
  constructor(root, link) {
    this.root = root;
    this.link = link;
    this.title = el('h1');
    this.text = el('div');
    this.details = el('div');
    this.jobs = new JobList();
    root.append(el('div', { role: 'status' }, this.title, this.text), this.details, this.jobs.root);
    setTimeout(() => this.isVisible || this.#poll.start(), INITIAL_DELAY_MS);
  }

  #poll = new LiveQuery({
    load: (signal) => {
      const detailOptions = { signal, timeoutMs: DETAILS_TIMEOUT_MS, retryForMs: 0 };
      return Promise.all([
        getClusterStatus({ signal, timeoutMs: POLL_TIMEOUT_MS }),
        this.isVisible ? listMoves(detailOptions).catch(() => undefined) : undefined,
        this.isVisible ? listJobs(null, detailOptions).catch(() => null) : null,
      ]);
    },
    intervalMs: () => {
      if (this.link.hidden) return Infinity;
      return this.isVisible ? POLL_INTERVAL_MS : IDLE_POLL_INTERVAL_MS;
    },
    onData: ([status, moves, jobs]) => this.#render(status, moves, jobs),
    onError: (error) => error && this.#showError(error),
  });

  /** @param {boolean} isVisible */
  show(isVisible) {
    const isOpening = isVisible && !this.isVisible;
    this.isVisible = isVisible;
    if (!isOpening) return;
    scrollTo({ top: 0, behavior: 'instant' });
    // The last status may be half a minute old.
    this.#showSummary({ title: 'Checking the server…', lines: [], isHealthy: true });
    this.#poll.start();
  }

  /**
   * @param {{ title: string, lines: string[], isHealthy: boolean }} summary
   */
  #showSummary({ title, lines, isHealthy }) {
    setText(this.title, title);
    const text = el('div', {}, ...lines.map((line) => el('p', { className: 'lead' }, ...renderWithInlineCode(line))));
    // Screen readers announce every change of this region.
    if (!this.text.isEqualNode(text)) this.text.replaceChildren(...text.children);
    this.root.classList.toggle('unhealthy', !isHealthy);
    this.link.classList.toggle('unhealthy', !isHealthy);
  }

  /**
   * @param {Rest.Cluster} status
   * @param {Partial<Rest.Moves>} moves
   * @param {Rest.Job[] | null} jobs
   */
  #render(status, moves = {}, jobs = null) {
    if (jobs) this.jobs.show(jobs);
    const nodes = (status.nodes ?? []).sort((a, b) => a.address.localeCompare(b.address, 'en', { numeric: true }));
    const labels = shortNames(nodes.map(({ address }) => address));
    const names = new Map(nodes.map((node, i) => [node.node_id, labels[i]]));
    const summary = summarizeHealth(status, jobs);
    this.#showSummary(summary);

    const reachableCount = nodes.filter(({ reachable }) => reachable).length;
    $('span', this.link).textContent =
      reachableCount === nodes.length ? 'Status' : `${reachableCount} of ${nodes.length} nodes`;
    this.link.title = `${summary.title}. View jobs and server status.`;

    const now = performance.now();
    this.history.push({ status, receivedAt: now });
    while (this.history.length > 2 && this.history[1].receivedAt < now - RATE_WINDOW_MS) this.history.shift();
    const [oldest] = this.history;
    const details = renderDetails(
      status,
      names,
      moves,
      requestStats(status, oldest.status, (now - oldest.receivedAt) / 1000 || 1),
    );
    if (!this.details.isEqualNode(details)) {
      this.details.replaceWith(details);
      this.details = details;
    }
    this.root.classList.remove('stale');
  }

  /** @param {CaughtError} error */
  #showError(error) {
    this.root.classList.add('stale');
    // Hide the link if the API key has no permission to view the cluster.
    this.link.hidden = error.status === 403;
    if (error.isRetryable) {
      this.#showSummary({
        title: 'The server is not responding',
        lines: ['Trying again. The details below may be out of date.'],
        isHealthy: false,
      });
    } else {
      this.#showSummary({ title: 'Status unavailable', lines: [error.message], isHealthy: false });
    }
    $('span', this.link).textContent = 'Status';
    this.link.title = error.message;
  }
}
