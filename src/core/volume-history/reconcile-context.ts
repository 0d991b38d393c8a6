// Defines what the steps that compare a volume's record with the nodes' reports work on.

import type { ChangeSet } from "../commands/change-set.ts";
import type { IdSource } from "../model/ids.ts";
import type { UnreportedHost } from "../model/volume-pin.ts";
import type { State } from "../model/world.ts";
import type { Inventories } from "../volumes/inventory.ts";

export type PinReconcileContext = {
  readonly state: State;
  readonly inventories: Inventories;
  readonly changeSet: ChangeSet;
  readonly nowMs: number;
  readonly newId: IdSource;
  /** The hosts that have not reported their volumes since a restore. */
  readonly unreportedHosts: readonly UnreportedHost[];
};
