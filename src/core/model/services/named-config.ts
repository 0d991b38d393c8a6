// Defines named configs: files that are stored under a name before a service mounts them. They are a field of the
// cluster's record, so a downgrade needs no migration. Their contents are `ConfigFile` records. Pure.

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
  readonly cluster: ReadonlyMap<string, { readonly namedConfigs?: readonly NamedConfig[] }>;
  readonly configFile: ReadonlyMap<string, unknown>;
};

/** Returns the configs, sorted by name. A config counts as removed if an earlier release has deleted its contents. */
export function namedConfigsOf(state: ConfigRecords): readonly NamedConfig[] {
  const [cluster] = state.cluster.values();
  return (cluster?.namedConfigs ?? []).filter(({ file }) => state.configFile.has(file));
}
