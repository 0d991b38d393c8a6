// What the API needs of the coordinator to answer about usage. A node that does not answer makes no call fail. Types only.

import type { UsageHistoryView, UsageView } from "../contract/usage.ts";
import type { Node } from "../core/model/records.ts";
import type { UsageReading } from "../core/model/usage-counters.ts";

/** The counters of a node, or why there are none. */
export type NodeReading = { readonly node: Node; readonly reading: UsageReading | string };

export interface Usage {
  /** Means of the last seconds. Takes a second if nobody has asked for a while. */
  readonly present: () => Promise<UsageView>;
  /** For programs that calculate rates themselves. */
  readonly readings: () => Promise<readonly NodeReading[]>;
  /** `key`: the ID of a node or service, or WHOLE_CLUSTER. */
  history(key: string, seconds: number): Promise<UsageHistoryView>;
}
