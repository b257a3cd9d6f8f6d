// The view of the cluster: a summary, then its jobs, nodes and groups.
import { cluster as load, jobs as loadJobs, moves as loadMoves } from './api.js';
import { groupName, health, shortNames, traffic } from './health.js';
import { JobList } from './jobs.js';
import { $, count, el, inWords, lasting, megabytes, plural, present, write } from './ui.js';

const EVERY = 2000;
const SELDOM = 30000;
/** Delay of the first status request, so that the first pictures load before it. */
const FIRST = 1000;
/** Period over which requests are counted, in milliseconds. */
const LATELY = 30000;

/** @typedef {Map<string, string>} Names The short name of each node's id. */

/** @param {string} kind @param {string} words */
const mark = (kind, words) => el('span', { className: `dot ${kind}`, role: 'img', 'aria-label': words, title: words });

/** Which models a node runs, and why it lacks the others.
 * @param {Rest.Node} node */
function modelLines({ models = [] }) {
  const loaded = models.filter((model) => model.loaded).map(({ name }) => name);
  const others = models.filter((model) => !model.loaded).map(({ name, problem }) => (problem ? `lacks ${name}: ${problem}` : `is loading ${name}`));
  return present([loaded.length && `runs ${inWords(loaded)}`, ...others]).map((line) => el('small', {}, line));
}

/** @param {Rest.Node} node @param {string | undefined} name @param {Rest.Cluster} cluster */
function nodeRow(node, name, { nodes, groups, version }) {
  const leads = groups.filter(({ leader_node_id: leader }) => leader === node.node_id).length;
  const kept = groups.flatMap(({ replicas }) => replicas).filter(({ node_id: id }) => id === node.node_id).reduce((sum, { thumbnail_bytes: bytes }) => sum + bytes, 0);
  const facts = node.reachable
    ? [node.uptime && `up for ${lasting(node.uptime)}`, leads && nodes.length > 1 && `leads ${plural(leads, 'group')}`, node.encoder?.device && `encodes on ${node.encoder.device}`, kept && `${megabytes(kept)} of thumbnails`, node.zone && `zone ${node.zone}`, node.version !== version && `version ${node.version}`]
    : ['does not answer'];
  if (node.state && !['active', 'unspecified'].includes(node.state)) facts.unshift(node.state);
  return el('li', { className: node.reachable ? '' : 'away' }, el('b', {}, name), name !== node.address && el('span', {}, node.address), el('small', {}, present(facts).map((fact) => fact.replaceAll(' ', '\u00a0')).join(', ')), ...modelLines(node));
}

/** @param {Rest.Group} group @param {Rest.Node[]} nodes @param {Names} names */
function groupRow(group, nodes, names) {
  const cells = nodes.map((node) => {
    const replica = group.replicas.find(({ node_id: id }) => id === node.node_id);
    if (!replica) return el('td');
    const part = !replica.reachable ? ['gone', 'away'] : replica.role === 'leader' ? ['lead', 'leads'] : replica.role === 'follower' ? ['', 'follows'] : ['half', replica.role === 'learner' ? 'is being filled' : 'stands for election'];
    return el('td', {}, mark(part[0], `${names.get(node.node_id)} ${part[1]}`));
  });
  const there = group.replicas.filter(({ reachable }) => reachable);
  const held = Math.max(0, ...there.map(({ image_count: n }) => Number(n)));
  const digests = [...new Set(there.map(({ digest }) => digest.slice(0, 6)))];
  const compared = { equal: there.length === 1 ? (group.replicas.length === 1 ? 'one copy' : 'one left') : there.length < group.replicas.length ? `${there.length} equal` : 'equal', catching_up: 'catching up', different: 'differ', unspecified: null }[group.agreement] ?? 'not known';
  return el('tr', {}, el('th', { scope: 'row' }, groupName(group)), ...cells, el('td', { className: 'number' }, group.group_id === 0 ? '' : count(held)), el('td', { className: compared === 'differ' ? 'alarm' : '' }, compared, ' ', el('code', { title: 'Digest of the pictures' }, digests.join(' '))));
}

/** Calls without a duration are streams, which are longer than the largest counted latency.
 * @param {number} [ms] */
const millis = (ms) => (ms ? `${count(ms)} ms` : '–');

/** @param {ReturnType<typeof traffic>[number]} request */
function requestRow({ name, rate, half, most }) {
  return el('tr', {}, el('th', { scope: 'row' }, name), ...[rate ? rate.toFixed(1) : '–', millis(half), millis(most)].map((text) => el('td', { className: 'number' }, text)));
}

/** @param {Rest.Move | Rest.SlotMove} move @param {Names} names */
function moveRow(move, names) {
  const [from, to] = 'to_node_id' in move ? [names.get(move.from_node_id), names.get(move.to_node_id)] : [`group ${move.from_group_id}`, `group ${move.to_group_id}`];
  const what = 'to_node_id' in move ? groupName(move) : plural(move.slot_count, 'slot');
  return el('li', {}, el('b', {}, what), `${from} → ${to}`, el('small', {}, `${move.phase}, ${count(move.done)} of ${plural(move.total, 'picture')}`), el('progress', { max: move.total || 1, value: move.done, 'aria-label': what }));
}

/** @param {Rest.Cluster} status @param {Names} names @param {Partial<Rest.Moves>} moving
 * @param {ReturnType<typeof traffic>} requests */
function figures(status, names, { moves = [], slot_moves: slots = [] }, requests) {
  const { nodes = [], groups = [] } = status;
  /** @param {string | undefined} text */
  const head = (text, className = '') => el('th', { scope: 'col', className }, text);
  /** @param {string} name @param {Child[]} heads @param {Child[]} rows */
  const table = (name, heads, rows) => el('div', { className: 'wide', tabIndex: 0, role: 'region', 'aria-label': name },
    el('table', {}, el('thead', {}, el('tr', {}, el('td'), ...heads)), el('tbody', {}, ...rows)));
  const underway = [...moves, ...slots];
  return el('div', { className: 'figures' },
    el('section', {},
      el('h2', {}, 'Nodes'), el('ul', { className: 'nodes' }, ...nodes.map((node) => nodeRow(node, names.get(node.node_id), status))),
      underway.length > 0 && el('h2', {}, 'On the way'), el('ul', { className: 'nodes' }, ...underway.map((move) => moveRow(move, names))),
      status.version && el('p', { className: 'legend' }, `Version ${status.version}`)),
    el('section', {},
      el('h2', {}, 'Copies'),
      table('Copies of each group', [...nodes.map((node) => head(names.get(node.node_id))), head('Pictures', 'number'), head('State')], groups.map((group) => groupRow(group, nodes, names))),
      el('p', { className: 'legend', 'aria-hidden': 'true' }, mark('lead', ''), 'leads', mark('', ''), 'follows', mark('gone', ''), 'away'),
      requests.length > 0 && el('h2', {}, 'Requests'),
      requests.length > 0 && table('Requests', ['a second', 'half within', '99 % within'].map((text) => head(text, 'number')), requests.map(requestRow))));
}

export class ClusterView {
  shown = false;
  /** @type {{ status: Rest.Cluster, now: number }[]} */ past = [];

  /** @param {HTMLElement} root @param {HTMLElement} link */
  constructor(root, link) {
    this.root = root;
    this.link = link;
    this.title = el('h1');
    this.text = el('p', { className: 'lead' });
    this.rest = el('div');
    this.jobs = new JobList(() => this.#ask());
    root.append(el('div', { role: 'status' }, this.title, this.text), this.jobs.root, this.rest);
    document.addEventListener('visibilitychange', () => !document.hidden && this.#ask());
  }

  /** @param {boolean} shown */
  show(shown) {
    this.shown = shown;
    if (shown) {
      document.title = 'Cluster – Omma';
      scrollTo({ top: 0, behavior: 'instant' });
    }
    if (shown || this.past.length) this.#ask();
    else this.timer ??= setTimeout(() => this.#ask(), FIRST);
  }

  async #ask() {
    clearTimeout(this.timer);
    this.stop?.abort();
    const stop = new AbortController();
    this.stop = stop;
    try {
      const options = { signal: stop.signal, quiet: !this.shown };
      const more = this.shown ? /** @type {const} */ ([loadMoves(options).catch(() => undefined), loadJobs(null, options).catch(() => null)]) : [];
      const [status, moves, jobs] = await Promise.all([load(options), more[0], more[1]]);
      this.#draw(status, moves, jobs);
    } catch (error) {
      if (stop.signal.aborted) return;
      this.#fail(/** @type {Problem} */ (error));
    }
    if (!document.hidden && !this.link.hidden) this.timer = setTimeout(() => this.#ask(), this.shown ? EVERY : SELDOM);
  }

  /** @param {string} title @param {string} text @param {boolean} well */
  #say(title, text, well) {
    write(this.title, title);
    write(this.text, text);
    this.root.classList.toggle('trouble', !well);
    this.link.classList.toggle('trouble', !well);
  }

  /** @param {Rest.Cluster} status @param {Partial<Rest.Moves>} moves @param {Rest.Job[] | null} jobs */
  #draw(status, moves = {}, jobs = null) {
    if (jobs) this.jobs.show(jobs);
    const nodes = (status.nodes ?? []).sort((one, other) => one.address.localeCompare(other.address, 'en', { numeric: true }));
    const short = shortNames(nodes.map(({ address }) => address));
    const names = new Map(nodes.map((node, i) => [node.node_id, short[i]]));
    const { title, text, well } = health(status, names, jobs);
    this.#say(title, text, well);
    const answer = nodes.filter(({ reachable }) => reachable).length;
    $('span', this.link).textContent = answer === nodes.length ? 'Status' : `${answer} of ${nodes.length} nodes`;
    this.link.title = `${title}. Opens the jobs and the server's state.`;
    const now = performance.now();
    this.past.push({ status, now });
    while (this.past.length > 2 && this.past[1].now < now - LATELY) this.past.shift();
    const [before] = this.past;
    const fresh = figures(status, names, moves, traffic(status, before.status, (now - before.now) / 1000 || 1));
    if (!this.rest.isEqualNode(fresh)) {
      this.rest.replaceWith(fresh);
      this.rest = fresh;
    }
    this.root.classList.remove('old');
  }

  /** @param {Problem} error */
  #fail(error) {
    this.root.classList.add('old');
    // The user may not have the right to see the cluster.
    this.link.hidden = error.status === 403;
    if (error.passing) this.#say('The server does not answer', 'The page tries again every two seconds. What is below was true before.', false);
    else this.#say('The state cannot be shown', error.message, false);
    $('span', this.link).textContent = 'Status';
  }
}
