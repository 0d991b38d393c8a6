// Creates and deletes staging volumes: temporary Docker volumes that receive new data before it replaces a volume's
// data. These functions refuse all other names, so they cannot delete a user's volume.

import { invariant } from "#core/base/invariant.ts";
import { parseStagingName } from "#core/model/volumes/staging-volume.ts";
import type { VolumeOperationDeps } from "./operation.ts";

type StagingHost = Pick<VolumeOperationDeps, "volumes" | "clusterId">;

/** Creates an empty staging volume and returns its data directory. Deletes the data of an earlier attempt first. */
export async function createStaging(host: StagingHost, name: string): Promise<string> {
  await discardStaging(host, name);
  return (await host.volumes.create(name, { "davit.cluster": host.clusterId })).path;
}

/** Deletes a staging volume, if it exists. */
export async function discardStaging({ volumes }: StagingHost, name: string): Promise<void> {
  invariant(parseStagingName(name) !== undefined, `${name} is not the name of a staging volume`);
  await volumes.remove(name);
}
