// Summarizes the cluster's health and request statistics.
//
// A group is a Raft group: either a shard group, which stores images, or the metadata group.

const METADATA_GROUP_ID = 0;
const TITLES = { healthy: 'Healthy', degraded: 'Degraded', unavailable: 'Unavailable' };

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
 * Returns a title and sentences that describe the health that the server has determined.
 * @param {Rest.Cluster} cluster
 * @param {Rest.Job[] | null} [jobs]
 */
export function summarizeHealth(cluster, jobs) {
  const { state, problems = [], warnings = [] } = cluster.health;
  const hasFailedJob = jobs?.some((job) => job.state === 'failed');
  const lines = [...(state === 'healthy' ? [describeRedundancy(cluster)] : problems), ...warnings];
  if (hasFailedJob) lines.push('A job has failed. See below for details.');
  if (cluster.moves_paused) lines.push('Moves between nodes are paused.');
  return { title: TITLES[state], lines, isHealthy: state === 'healthy' };
}

/** @param {Rest.Cluster} cluster */
function describeRedundancy({ groups }) {
  const shardGroups = groups.filter(({ group_id: id }) => id !== METADATA_GROUP_ID);
  const replicaCount = Math.min(...shardGroups.map(({ replicas }) => replicas.length));
  return replicaCount === 1
    ? 'There is only one replica, so a disk failure loses the index.'
    : `Every image has ${replicaCount} replicas online.`;
}
