// Brings about the dangers of nodes, volumes, functions and the cluster.

import type { DangerCase } from "./case.ts";

export const CLUSTER_CASES = {} satisfies Record<string, DangerCase>;
