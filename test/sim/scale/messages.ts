// Defines the commands that the scale test sends to its simulated agents and its API reader, and the format of its
// results.

export type AgentsCommand =
  /** The first `count` hosts lose power. */
  | { readonly what: "kill"; readonly count: number }
  /** Every connection breaks at once. */
  | { readonly what: "storm" }
  | { readonly what: "count" };

export type ReaderCommand = { readonly path: string; readonly everyMs: number; readonly forMs: number };

export type AgentCounts = { readonly running: number; readonly heartbeats: number; readonly routesBytes: number };

/** The response times of one API path, in milliseconds. */
export type ReadLatencies = {
  readonly path: string;
  readonly count: number;
  readonly failures: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
};

export const SCALE_PHASES = ["connecting", "placing", "resting", "all connections broken", "nodes lost"] as const;
export type ScalePhase = (typeof SCALE_PHASES)[number];

/** The results for one cluster size. */
export type ScaleResult = {
  readonly nodes: number;
  readonly tasks: number;
  readonly connectedSeconds: number;
  readonly placedSeconds: number;
  readonly healthySeconds: number;
  readonly heartbeatMicroseconds: number;
  /** CPU use in percent of one core, while all tasks run and nothing changes. */
  readonly restPercent: number;
  readonly whilePlacing: readonly ReadLatencies[];
  readonly atRest: readonly ReadLatencies[];
  readonly rssMegabytes: number;
  /** The routes that all nodes received until all tasks were healthy, and during the whole test. */
  readonly routesMegabytes: { readonly untilHealthy: number; readonly total: number };
  readonly lostNodes: number;
  readonly replacedTasks: number;
  readonly replacedSeconds: number;
  readonly stormSeconds: number;
  readonly falseLosses: number;
  /** The longest stall of the coordinator's event loop in each phase of the test. */
  readonly longestStallMs: Readonly<Record<ScalePhase, number>>;
};
