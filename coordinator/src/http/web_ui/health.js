// Summarizes the cluster's health and request statistics.
//
// A group is a Raft group: either a shard group, which stores images, or the metadata group.
import { formatList, nonNull, pluralize } from './ui.js';

const METADATA_GROUP_ID = 0;

/**
 * Shortens addresses to the parts that differ: "a" and "b" for "node-a.lan:7700" and "node-b.lan:7700".
 * @param {string[]} addresses
 */
export function shortNames(addresses) {
  const tokenLists = addresses.map((address) => address.replace(/^\w+:\/\//, '').split(/([.:\-/])/));
  /** @param {(tokens: string[]) => string | undefined} getToken */
  const allShare = (getToken) =>
    tokenLists.every((tokens) => tokens.length > 1 && getToken(tokens) === getToken(tokenLists[0]));
  if (tokenLists.length > 1 && new Set(addresses).size === addresses.length) {
    // Remove the common prefix, and then the common suffix.
    while (allShare((tokens) => tokens[0])) for (const tokens of tokenLists) tokens.shift();
    while (allShare((tokens) => tokens.at(-1))) for (const tokens of tokenLists) tokens.pop();
  }
  return tokenLists.map((tokens) => tokens.join('').replace(/^[.:\-/]+|[.:\-/]+$/g, '') || '?');
}

/** @param {{ group_id: number }} group */
export const groupName = ({ group_id: id }) => (id === METADATA_GROUP_ID ? 'Metadata' : `Group ${id}`);

/**
 * Returns each RPC's request rate, and its median and 99th percentile latency in milliseconds, over the `seconds` since
 * `previousStatus`.
 * @param {Rest.Cluster} status
 * @param {Rest.Cluster} previousStatus
 * @param {number} seconds
 */
export function requestStats({ requests = [] }, { requests: previousRequests = [] }, seconds) {
  const userRequests = requests
    .filter(({ rpc, count }) => count && !/^(Cluster|Job)Service/.test(rpc))
    .sort((a, b) => b.count - a.count);
  return userRequests.map(({ rpc, count, latencies }) => {
    const previous = previousRequests.find((item) => item.rpc === rpc);
    const recentCount = count - (previous?.count ?? 0);
    // If there were no recent requests, report the latencies since the server started.
    const baseline = recentCount && previous?.latencies;
    /**
     * Returns the upper bound of the cumulative histogram bucket that contains the percentile.
     * @param {number} fraction
     */
    const percentile = (fraction) =>
      latencies.find(({ count: n }, i) => n - (baseline ? baseline[i].count : 0) >= fraction * (recentCount || count))
        ?.up_to_ms;
    // Turn "ImageService/GetImage" into "Get image".
    const name = rpc.split('/')[1].replace(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
    return { name, rate: recentCount / seconds, median: percentile(0.5), p99: percentile(0.99) };
  });
}

/**
 * Returns a title and an explanation for the cluster's most serious problem, or a summary if it is healthy.
 * @param {Rest.Cluster} cluster
 * @param {Map<string, string>} names
 * @param {Rest.Job[] | null} [jobs]
 */
export function summarizeHealth({ nodes = [], groups = [], moves_paused: paused }, names, jobs) {
  /** @param {Rest.Node} node */
  const name = (node) => nonNull(names.get(node.node_id));
  const activeGroups = groups.filter(({ replicas }) => replicas?.length);

  /** @param {Rest.Group} group */
  const reachableCount = ({ replicas }) => replicas.filter(({ reachable }) => reachable).length;
  const withoutQuorum = activeGroups.filter((group) => reachableCount(group) * 2 <= group.replicas.length);
  const diverged = activeGroups.filter(({ sync_state: syncState }) => syncState === 'diverged');
  // Node IDs are strings, and '0' means that there is no leader.
  const leaderless = activeGroups.filter(
    (group) => !withoutQuorum.includes(group) && (!group.leader_node_id || group.leader_node_id === '0'),
  );
  const offline = nodes.filter(({ reachable }) => !reachable);
  const draining = nodes.filter(({ state }) => state === 'draining');
  // `received_count` is the number of images that a replica has received from a snapshot that it is installing.
  const isRebuilding = activeGroups.some(({ replicas }) => replicas.some(({ received_count: n }) => Number(n) > 0));
  const replicaCount = Math.min(
    ...activeGroups.filter(({ group_id: id }) => id !== METADATA_GROUP_ID).map(({ replicas }) => replicas.length),
  );
  const pausedNote = paused ? ' Moves between nodes are paused.' : '';

  /**
   * @param {string} title
   * @param {string} text
   */
  const unhealthy = (title, text) => ({ title, text: text + pausedNote, isHealthy: false });

  /**
   * @param {Rest.Node[]} affectedNodes
   * @param {string} state
   */
  const describeNodes = (affectedNodes, state) =>
    affectedNodes.length === 1
      ? `Node ${name(affectedNodes[0])} is ${state}`
      : `Nodes ${formatList(affectedNodes.map(name))} are ${state}`;

  /** @param {Rest.Group[]} affectedGroups */
  const listGroups = (affectedGroups) => formatList(affectedGroups.map(groupName)).replaceAll('Group', 'group');
  const offlineTitle = offline.length ? describeNodes(offline, 'offline') : '';

  if (diverged.length) {
    return unhealthy(
      `Replicas have diverged in ${listGroups(diverged)}`,
      'At least one replica is corrupt. Do not remove any node until you know which one.',
    );
  }
  if (withoutQuorum.length) {
    const writes =
      withoutQuorum.length === activeGroups.length ? 'All writes' : `Writes to ${listGroups(withoutQuorum)}`;
    return unhealthy(
      offlineTitle || 'Too few replicas are online',
      `${writes} fail and searches may be incomplete until enough nodes are back. No data is lost if their disks are intact.`,
    );
  }
  if (offlineTitle) {
    const impact = leaderless.length
      ? 'Writes wait until a new leader is elected.'
      : 'The other replicas continue to serve searches and writes.';
    return unhealthy(offlineTitle, `No data is lost. ${impact}`);
  }
  if (leaderless.length) {
    return unhealthy(`Electing a leader for ${listGroups(leaderless)}`, 'No data is lost. Writes are briefly delayed.');
  }

  const missingModel = nodes[0]?.models?.find(
    ({ name }) => !nodes.some(({ models }) => models?.some((item) => item.name === name && item.loaded)),
  );
  if (missingModel) {
    return unhealthy(
      `No node has loaded ${missingModel.name}`,
      'Searches and writes that need this model fail. See the nodes below for details.',
    );
  }
  if (!nodes.length) return unhealthy('There are no nodes yet', 'The cluster is still forming.');
  if (jobs?.some(({ state }) => state === 'failed')) return unhealthy('A job has failed', 'See below for details.');

  const sentences = [nodes.length === 1 ? 'The node is online.' : `All ${pluralize(nodes.length, 'node')} are online.`];
  if (replicaCount === 1) sentences.push('There is only one replica, so a disk failure loses the index.');
  else if (Number.isFinite(replicaCount)) sentences.push(`Every image has ${replicaCount} replicas.`);
  if (draining.length) sentences.push(`${describeNodes(draining, 'draining')}.`);
  else if (isRebuilding) sentences.push('A replica is being rebuilt.');
  return { title: 'Healthy', text: sentences.join(' ') + pausedNote, isHealthy: true };
}
