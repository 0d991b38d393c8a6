// Reads the usage counters of all nodes, and computes rates by comparing them with the previous reading. A node without
// a recent reading is read twice. An unresponsive node delays the result by a few seconds at most, and is listed with
// the reason.

import { toIsoTime } from "#api/views/base/view-helpers.ts";
import type { UsageView } from "#contract/monitoring/usage.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { UsageReading } from "#core/model/nodes/usage-counters.ts";
import type { Node } from "#core/model/records.ts";
import type { World } from "#core/model/world.ts";
import { parseReading } from "#core/usage/reading.ts";
import { canComputeRates, type NodeSample, usageView } from "#core/usage/usage-view.ts";
import type { Clock } from "#ports/clock.ts";

/**
 * Time between the two readings of a node that has no recent reading. The kernel counts a host's CPU time in steps of
 * 10 ms, so this interval must be much longer.
 */
const FIRST_SAMPLE_INTERVAL_MS = 1_000;
/**
 * Timeout for reading a node, including the time to connect. It is shorter than the 5 s interval at which the watch
 * endpoint sends usage.
 */
const RESPONSE_TIMEOUT_MS = 4_000;

type TimedSample = NodeSample & { readonly atBootMs: number };

export type SamplerInput = {
  readonly clock: Clock;
  readonly world: () => World;
  /** Fetches the raw counters from a node's agent. */
  readonly fetchCounters: (node: Node) => Promise<unknown>;
};

/** Resolves with a node's counters, or with the reason why there are none. Never rejects. */
export async function readNodeCounters(
  { clock, world, fetchCounters }: SamplerInput,
  node: Node,
): Promise<UsageReading | string> {
  const presence = world().presence.get(node.id);
  if (presence !== "ready") return `it is ${presence ?? "not connected"}`;
  const timeout = Promise.withResolvers<string>();
  const timer = clock.after(RESPONSE_TIMEOUT_MS, () =>
    timeout.resolve(`it did not answer within ${RESPONSE_TIMEOUT_MS / 1_000} s`),
  );
  try {
    return await Promise.race([fetchCounters(node).then(parseReading), timeout.promise]);
  } catch (error) {
    return reasonOf(error);
  } finally {
    timer.cancel();
  }
}

/**
 * Returns a function that measures the mean usage since its previous call. If that call was more than
 * `maxReadingAgeMs` ago, the function takes two new readings. The function never rejects. `reuseMs` says for how long a
 * connected node's last result is returned without asking the node again. `onSamples` gets the results that are new.
 */
export function createSampler(
  input: SamplerInput,
  maxReadingAgeMs: number,
  reuseMs: (node: Node) => number = () => 0,
  onSamples?: (samples: readonly NodeSample[]) => void,
): () => Promise<UsageView> {
  const { clock, world } = input;
  let lastSamples = new Map<string, TimedSample>();
  const sampleOrReuse = async (node: Node): Promise<TimedSample> => {
    const last = lastSamples.get(node.id);
    const atBootMs = clock.bootMs();
    const isConnected = world().presence.get(node.id) === "ready";
    if (last !== undefined && "after" in last && isConnected && atBootMs - last.atBootMs < reuseMs(node))
      return { ...last, node };
    return { ...(await sample(node, last !== undefined && "after" in last ? last.after : undefined)), atBootMs };
  };
  const sample = async (node: Node, before: UsageReading | undefined): Promise<NodeSample> => {
    const first = await readNodeCounters(input, node);
    if (typeof first === "string") return { node, reason: first };
    if (before !== undefined && canComputeRates(before, first, maxReadingAgeMs + reuseMs(node)))
      return { node, before, after: first };
    await clock.sleep(FIRST_SAMPLE_INTERVAL_MS);
    const second = await readNodeCounters(input, node);
    if (typeof second === "string") return { node, reason: second };
    return canComputeRates(first, second, Infinity)
      ? { node, before: first, after: second }
      : { node, reason: "it restarted" };
  };
  return async () => {
    const samples = await Promise.all([...world().state.node.values()].map(sampleOrReuse));
    onSamples?.(samples.filter(({ node, atBootMs }) => atBootMs !== lastSamples.get(node.id)?.atBootMs));
    lastSamples = new Map(samples.map((entry) => [entry.node.id, entry]));
    return usageView(world(), samples, toIsoTime(clock.nowMs()));
  };
}
