// Says how a service's tasks are replaced, for the plans that the command line and the dashboard show. Pure.

import type { UpdateOrderView } from "#contract/services/stacks.ts";

export function describeOrder({ kind, reason, overrulesFile, holdsRequests }: UpdateOrderView): string {
  const order = kind === "start-first" ? "the new task starts first" : "the old task stops first";
  return `${order}${overrulesFile ? " despite start-first" : ""}${holdsRequests ? ", and requests wait" : ""}: ${reason}`;
}
