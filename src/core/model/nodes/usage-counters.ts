// Defines the usage counters that an agent reads from the kernel and the ingress on the coordinator's request. The
// agent keeps no history; rates are calculated from two readings. Types only.

/** All counters except memory only increase. A counter that could not be read is absent. */
export type Counters = {
  readonly cpuSeconds?: number;
  readonly memoryBytes?: number;
  readonly receivedBytes?: number;
  readonly sentBytes?: number;
  readonly requests?: number;
  readonly errors?: number;
};

export type TaskCounters = Counters & {
  /** The counters start at zero with each new container, and when it starts again, which `ageMs` shows. */
  readonly containerId: string;
  /** Time since the container started. */
  readonly ageMs: number;
};

export type UsageReading = {
  readonly bootId: string;
  /** The time of the reading by the node's boot clock, so that network delay does not affect rates. */
  readonly bootMs: number;
  readonly node: Counters;
  /** The running tasks, by id. */
  readonly tasks: Readonly<Record<string, TaskCounters>>;
  /** The services that have ingress routes, by id. */
  readonly services: Readonly<Record<string, Counters>>;
  /** The routes of the services that have several, by route key. */
  readonly routes?: Readonly<Record<string, Counters>>;
};
