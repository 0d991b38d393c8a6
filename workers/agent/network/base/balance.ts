// Builds the load-balancing rules that pick an endpoint (one task of a service) for a new connection, at random or by a
// hash of the client's address. Hash buckets are assigned to endpoints by rendezvous hashing (Thaler and Ravishankar
// 1998). When an endpoint is added or removed, only that endpoint's clients are reassigned. All nodes pick the same
// endpoint for a given client address. Pure.

import { greatestCommonDivisor } from "#core/base/gcd.ts";
import type { Endpoint } from "#core/model/network/routes.ts";

/** The number of hash buckets for client addresses. Weights are accurate to 1/128, and the map stays small. */
const CLIENT_BUCKETS = 128;

/** Returns the endpoints that receive new connections. `standing === "in"` means that the endpoint is ready. */
export function activeEndpoints(endpoints: readonly Endpoint[]): readonly Endpoint[] {
  return endpoints.filter((endpoint) => endpoint.standing === "in" && endpoint.weight > 0);
}

/** Returns the endpoints that the service's own stack reaches while none is ready. */
export function startingEndpoints(endpoints: readonly Endpoint[]): readonly Endpoint[] {
  if (activeEndpoints(endpoints).length > 0) return [];
  return endpoints.filter((endpoint) => endpoint.standing === "waiting" && endpoint.weight > 0);
}

/**
 * One load-balancing rule: a connection that matches `condition` is sent to `target`. An empty condition always
 * matches.
 */
export type BalanceRule = { readonly condition: string; readonly target: string };

/**
 * Returns the rules in order. `endpoints` is not empty, and has no weight of 0. `port`, if given, is appended to
 * each target. The last rule uses no nftables map and matches every packet. The kernel empties the maps of rules that
 * are being replaced, so without the last rule a packet could match nothing and be rejected.
 */
export function balanceRules(
  endpoints: readonly Endpoint[],
  balance: "random" | "client",
  port?: number,
): readonly BalanceRule[] {
  return balance === "random" ? weightedRandomRules(endpoints, port) : clientHashRules(endpoints, port);
}

/**
 * Returns one rule per endpoint. Each rule takes its endpoint's share of the connections that the earlier rules did not
 * match. This needs no maps, so the kernel loads a thousand such rules in half the time.
 */
function weightedRandomRules(endpoints: readonly Endpoint[], port: number | undefined): readonly BalanceRule[] {
  const weightDivisor = greatestCommonDivisor(endpoints.map(({ weight }) => weight));
  let remainingWeight = endpoints.reduce((sum, { weight }) => sum + weight / weightDivisor, 0);
  return endpoints.map((endpoint, index) => {
    const share = endpoint.weight / weightDivisor;
    const condition = index === endpoints.length - 1 ? "" : `numgen random mod ${remainingWeight} < ${share}`;
    remainingWeight -= share;
    return { condition, target: targetOf(endpoint, port, ":") };
  });
}

function clientHashRules(endpoints: readonly Endpoint[], port: number | undefined): readonly BalanceRule[] {
  const [first, ...rest] = bucketRanges(endpoints);
  if (first === undefined) return [];
  const fallback = { condition: "", target: targetOf(first.endpoint, port, ":") };
  if (rest.length === 0) return [fallback];
  const entries = [first, ...rest].map(
    ({ from, to, endpoint }) => `${from === to ? from : `${from}-${to}`} : ${targetOf(endpoint, port, " . ")}`,
  );
  const hash = `jhash ip saddr mod ${CLIENT_BUCKETS} seed 0x64617669`;
  return [{ condition: "", target: `${hash} map { ${entries.join(", ")} }` }, fallback];
}

function targetOf({ address }: Endpoint, port: number | undefined, separator: string): string {
  return port === undefined ? address : `${address}${separator}${port}`;
}

type BucketRange = { readonly from: number; readonly to: number; readonly endpoint: Endpoint };

/** All published ports of a service share one list of endpoints, and scoring it takes 128 hashes for each endpoint. */
const knownRanges = new WeakMap<readonly Endpoint[], readonly BucketRange[]>();

function bucketRanges(endpoints: readonly Endpoint[]): readonly BucketRange[] {
  const known = knownRanges.get(endpoints);
  if (known !== undefined) return known;
  const ranges: BucketRange[] = [];
  for (let bucket = 0; bucket < CLIENT_BUCKETS; bucket++) {
    const endpoint = endpointForBucket(endpoints, bucket);
    const last = ranges.at(-1);
    if (last?.endpoint === endpoint) ranges[ranges.length - 1] = { ...last, to: bucket };
    else ranges.push({ from: bucket, to: bucket, endpoint });
  }
  knownRanges.set(endpoints, ranges);
  return ranges;
}

function endpointForBucket(endpoints: readonly Endpoint[], bucket: number): Endpoint {
  return endpoints.reduce((best, endpoint) =>
    rendezvousScore(endpoint, bucket) > rendezvousScore(best, bucket) ? endpoint : best,
  );
}

/**
 * The weighted rendezvous score: the endpoint's weight divided by an exponential variate derived from the task id and
 * the bucket.
 */
function rendezvousScore(endpoint: Endpoint, bucket: number): number {
  return -endpoint.weight / Math.log((hashOf(`${endpoint.taskId}/${bucket}`) + 0.5) / 2 ** 32);
}

/** FNV-1a, finalised as in MurmurHash3; 32 bits. Not cryptographic. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < text.length; index++) hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193) >>> 0;
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b) >>> 0;
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35) >>> 0;
  return (hash ^ (hash >>> 16)) >>> 0;
}
