// Provides a volume store client for tests of controllers that do not look at histories.

import type { VolumeStoreClient } from "#coordinator/volumes/clients/volume-store-client.ts";
import { nextLineage } from "#core/model/volumes/data-history.ts";

/** Every node reports that it has the current data of every volume. */
export function agreeableStore(swapInStagedData: VolumeStoreClient["swapInStagedData"]): VolumeStoreClient {
  return {
    list: async () => undefined,
    assignRole: async (_node, { volume, assignment }) => {
      const lineage = (assignment.role === "stale" ? undefined : assignment.lineage) ?? nextLineage("first");
      return { volume, dataId: "data", lineage, role: assignment.role };
    },
    checkFiles: async () => ({}),
    inspectImage: async () => ({ isPresent: true, volumes: [] }),
    findDatabases: async () => [],
    inspectPlaces: async () => new Map(),
    prepareImage: async () => undefined,
    swapInStagedData,
  };
}
