// Describes a cluster's state in sentences.
import { inWords, plural, sure } from './ui.js';

/** Shortens addresses to the parts that differ: "a" and "b" for "node-a.lan:7700" and "node-b.lan:7700".
 * @param {string[]} addresses */
export function shortNames(addresses) {
  const parts = addresses.map((address) => address.replace(/^\w+:\/\//, '').split(/([.:\-/])/));
  /** @param {(part: string[]) => string | undefined} at */
  const same = (at) => parts.every((part) => part.length > 1 && at(part) === at(parts[0]));
  if (parts.length > 1 && new Set(addresses).size === addresses.length) {
    while (same((part) => part[0])) for (const part of parts) part.shift();
    while (same((part) => part.at(-1))) for (const part of parts) part.pop();
  }
  return parts.map((part) => part.join('').replace(/^[.:\-/]+|[.:\-/]+$/g, '') || '?');
}

/** @param {{ group_id: number }} group */
export const groupName = ({ group_id: id }) => (id === 0 ? 'Metadata' : `Group ${id}`);

/** For each RPC: the requests per second since `before`, `seconds` ago, and the latencies of 50 % and 99 % in milliseconds.
 * @param {Rest.Cluster} status @param {Rest.Cluster} past @param {number} seconds */
export function traffic({ requests = [] }, { requests: before = [] }, seconds) {
  const answered = requests.filter(({ rpc, count }) => count && !/^(Cluster|Job)Service/.test(rpc)).sort((a, b) => b.count - a.count);
  return answered.map(({ rpc, count, latencies }) => {
    const old = before.find((one) => one.rpc === rpc);
    const fresh = count - (old?.count ?? 0);
    // Without recent requests, the latencies are those since the start.
    const earlier = fresh && old?.latencies;
    /** @param {number} share */
    const within = (share) => latencies.find(({ count: n }, i) => n - (earlier ? earlier[i].count : 0) >= share * (fresh || count))?.up_to_ms;
    const name = rpc.split('/')[1].replace(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
    return { name, rate: fresh / seconds, half: within(0.5), most: within(0.99) };
  });
}

/** `{ title, text, well }` for the JSON of `GET /v1/cluster`.
 * @param {Rest.Cluster} cluster @param {Map<string, string>} names @param {Rest.Job[] | null} [jobs] */
export function health({ nodes = [], groups = [], moves_paused: paused }, names, jobs) {
  /** @param {Rest.Node} node */
  const name = (node) => sure(names.get(node.node_id));
  const counted = groups.filter(({ replicas }) => replicas?.length);
  /** @param {Rest.Group} group */
  const answering = ({ replicas }) => replicas.filter(({ reachable }) => reachable).length;
  const stuck = counted.filter((group) => answering(group) * 2 <= group.replicas.length);
  const damaged = counted.filter(({ agreement }) => agreement === 'different');
  const leaderless = counted.filter((group) => !stuck.includes(group) && (!group.leader_node_id || group.leader_node_id === '0'));
  const away = nodes.filter(({ reachable }) => !reachable);
  const emptied = nodes.filter(({ state }) => state === 'draining');
  const filling = counted.some(({ replicas }) => replicas.some(({ received_count: n }) => Number(n) > 0));
  const copies = Math.min(...counted.filter(({ group_id: id }) => id !== 0).map(({ replicas }) => replicas.length));
  const also = paused ? ' Moves between nodes are paused.' : '';
  /** @param {string} title @param {string} text */
  const trouble = (title, text) => ({ title, text: text + also, well: false });
  const awayText = away.length && (away.length === 1 ? `Node ${name(away[0])} does not answer` : `Nodes ${inWords(away.map(name))} do not answer`);

  if (damaged.length) {
    return trouble(`Copies differ in ${inWords(damaged.map(groupName)).replace(/^Group/, 'group')}`, 'At least one copy is damaged. Keep all nodes until it is clear which.');
  }
  if (stuck.length) {
    const what = stuck.length === counted.length ? 'Nothing' : `No picture in ${inWords(stuck.map(groupName)).replaceAll('Group', 'group')}`;
    return trouble(awayText || 'Too few copies answer', `${what} can be changed, and searches may miss pictures, until enough nodes are back. Nothing is lost as long as their disks are whole.`);
  }
  if (awayText) return trouble(awayText, `Nothing is lost. ${leaderless.length ? 'Changes wait until a new leader is chosen.' : 'Searches and changes go on with the other copies.'}`);
  if (leaderless.length) return trouble(`${inWords(leaderless.map(groupName))} ${leaderless.length === 1 ? 'is' : 'are'} choosing a leader`, 'Nothing is lost. Changes wait for a moment.');
  const lost = nodes[0]?.models?.find(({ name }) => !nodes.some(({ models }) => models?.some((one) => one.name === name && one.loaded)));
  if (lost) return trouble(`No node runs ${lost.name}`, 'Searches and changes that need it fail. The nodes below say why.');
  if (!nodes.length) return trouble('There are no nodes yet', 'The cluster is still forming.');
  if (jobs?.some(({ state }) => state === 'failed')) return trouble('A job has failed', 'It says why below.');
  const stored = !Number.isFinite(copies) ? '' : copies === 1 ? ' Every picture is stored once, so a lost disk loses pictures.' : ` Every picture is stored ${copies} times.`;
  const busy = emptied.length ? ` ${emptied.length === 1 ? `Node ${name(emptied[0])} is` : `Nodes ${inWords(emptied.map(name))} are`} being emptied.` : filling ? ' A copy is being rebuilt.' : '';
  return { title: 'All is well', text: `${nodes.length === 1 ? 'The only node answers' : `All ${plural(nodes.length, 'node')} answer`}.${stored}${busy}${also}`, well: true };
}
