// Calls a node's agent to list its volumes, to update a volume's history, and to swap newly copied data into a volume.
// The history is stored with the data and shows whether that data is current.

import { DavitError } from "#core/base/errors.ts";
import { hasOutdatedAgent, nodeSupports } from "#core/model/features.ts";
import type { Node } from "#core/model/records.ts";
import type { DataHistory } from "#core/model/volumes/data-history.ts";
import type { DataPlace, FoundDatabase } from "#core/model/volumes/database-files.ts";
import type { PlaceFacts } from "#core/model/volumes/known-folder.ts";
import type { State } from "#core/model/world.ts";
import { isHostPath } from "#core/protocol/cluster-backup-calls.ts";
import type { InspectImageRequest, InspectImageResponse, PrepareImageRequest } from "#core/protocol/image-calls.ts";
import type {
  ActivateRequest,
  ActivateResponse,
  AssignRoleRequest,
  CheckFilesRequest,
  CheckFilesResponse,
} from "#core/protocol/volume-store-calls.ts";
import type { Inventory } from "#core/volumes/inventory.ts";
import type { AgentClient } from "../../agent-client/client.ts";

/** Timeout for requests that touch only a few small files per volume. */
const TIMEOUT_MS = 30_000;
/** A user who adds a replica waits for the answer, and the command line waits 10 s for the coordinator. */
const DATABASES_TIMEOUT_MS = 7_000;

export type VolumeStoreClient = {
  /** Lists the node's volumes with their histories. Returns undefined if its agent is outdated. */
  readonly list: (node: Node) => Promise<Inventory>;
  /**
   * Records the role of the node's data, such as "primary", and returns the data's history. Rejects with `conflict` if
   * the volume is gone, or if its data is not allowed to become the primary copy.
   */
  readonly assignRole: (node: Node, request: AssignRoleRequest) => Promise<DataHistory>;
  readonly checkFiles: (node: Node, request: CheckFilesRequest) => Promise<CheckFilesResponse>;
  /** The result has an entry for each place. */
  readonly findDatabases: (node: Node, places: readonly DataPlace[]) => Promise<readonly (FoundDatabase | null)[]>;
  /** Looks into host folders and Docker volumes, by their paths and names. */
  readonly inspectPlaces: (
    node: Node,
    sources: readonly string[],
    withWriters?: boolean,
  ) => Promise<ReadonlyMap<string, PlaceFacts>>;
  readonly inspectImage: (node: Node, request: InspectImageRequest) => Promise<InspectImageResponse>;
  /** Resolves when the node has the image of a task that moves there. */
  readonly prepareImage: (node: Node, request: PrepareImageRequest) => Promise<void>;
  /** Swaps the data of a staging volume into the volume. The replaced data is kept. */
  readonly swapInStagedData: (node: Node, request: ActivateRequest) => Promise<ActivateResponse>;
};

/** Returns the given volumes whose data the node does not have. That includes a second copy whose files were deleted. */
export async function findMissingVolumes(
  store: Pick<VolumeStoreClient, "list">,
  node: Node,
  names: readonly string[],
  also?: "or empty",
): Promise<readonly string[]> {
  const inventory = await store.list(node);
  if (inventory !== undefined)
    return names.filter((name) => !inventory.has(name) || (also && inventory.get(name)?.isEmpty));
  throw new DavitError("not_supported", `the agent of ${node.name} is too old to list volumes`, {
    hint: "run `davit upgrade`, then try again",
  });
}

/** Also finds who else writes there. An agent that is not upgraded yet can only list its volumes. */
export async function findData(
  store: Pick<VolumeStoreClient, "list" | "inspectPlaces">,
  state: State,
  node: Node,
  sources: readonly string[],
): Promise<ReadonlyMap<string, PlaceFacts>> {
  if (nodeSupports(state, node.id, "knownFolders")) return await store.inspectPlaces(node, sources, true);
  const inventory = await store.list(node);
  const factsOf = (name: string): PlaceFacts => {
    const volume = inventory?.get(name);
    return { ...(volume && { directory: name }), hasFiles: volume !== undefined && !volume.isEmpty, writers: [] };
  };
  return new Map(sources.flatMap((name) => (inventory && !isHostPath(name) ? [[name, factsOf(name)]] : [])));
}

export function createVolumeStoreClient(agents: AgentClient, getState: () => State): VolumeStoreClient {
  return {
    list: async (node) => {
      if (hasOutdatedAgent(getState(), node.id)) return undefined;
      const { volumes } = await agents.requestJson(node, "listVolumes", {}, TIMEOUT_MS);
      return new Map(volumes.map((volume) => [volume.name, volume]));
    },
    assignRole: (node, json) => agents.requestJson(node, "assignVolumeRole", { json }, TIMEOUT_MS),
    checkFiles: (node, json) => agents.requestJson(node, "checkVolumeFiles", { json }, TIMEOUT_MS),
    findDatabases: async (node, places) =>
      (await agents.requestJson(node, "findDatabases", { json: { places } }, DATABASES_TIMEOUT_MS)).found,
    inspectPlaces: async (node, sources, withWriters = false) => {
      const { found } = await agents.requestJson(node, "inspectPlaces", { json: { sources, withWriters } }, TIMEOUT_MS);
      return new Map(sources.flatMap((source, index) => (found[index] ? [[source, found[index]]] : [])));
    },
    inspectImage: (node, json) => agents.requestJson(node, "inspectImage", { json }, TIMEOUT_MS),
    prepareImage: async (node, json) => {
      await agents.requestJson(node, "prepareImage", { json });
    },
    swapInStagedData: (node, json) => agents.requestJson(node, "activateVolume", { json }),
  };
}
