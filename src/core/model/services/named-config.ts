// Defines named configs: files that are stored under a name before a service mounts them. Their contents
// are `ConfigFile` records. Pure.

import { byName } from "../../base/compare.ts";
import type { WallMs } from "../../base/ids.ts";
import type { Labels } from "./service-spec.ts";

export type NamedConfig = {
  readonly id: string;
  readonly index: number;
  /** Unique in the cluster. */
  readonly name: string;
  /** Absent if stacks share the config. */
  readonly stack?: string;
  readonly labels: Labels;
  /** The ID of the `ConfigFile` with the current contents. */
  readonly file: string;
  readonly createdAtMs: WallMs;
  readonly updatedAtMs: WallMs;
};

type ConfigRecords = {
  readonly namedConfig: ReadonlyMap<string, { readonly entry: NamedConfig }>;
};

/** Returns the configs, sorted by name. */
export function namedConfigsOf(state: ConfigRecords): readonly NamedConfig[] {
  return Array.from(state.namedConfig.values(), ({ entry }) => entry).sort(byName);
}
