// What an agent reads from the kernel and the ingress when the coordinator asks. The agent remembers nothing of it: rates come from two readings.
// Types only.

/** All but memory only grow. What could not be read is absent. */
export type Counters = {
  readonly cpuSeconds?: number;
  readonly memoryBytes?: number;
  readonly receivedBytes?: number;
  readonly sentBytes?: number;
  readonly requests?: number;
  readonly errors?: number;
};

export type TaskCounters = Counters & {
  /** Each attempt has a new container, which counts from zero. */
  readonly containerId: string;
  /** Since the container started. */
  readonly ageMs: number;
};

export type UsageReading = {
  readonly bootId: string;
  /** When it was read, by the node's clock: the time on the way does not change a rate. */
  readonly bootMs: number;
  readonly node: Counters;
  /** By ID; those that run. */
  readonly tasks: Readonly<Record<string, TaskCounters>>;
  /** By ID; those with ingress routes. */
  readonly services: Readonly<Record<string, Counters>>;
};
