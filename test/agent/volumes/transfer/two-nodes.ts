// Defines a test fixture: two nodes in scratch folders, with the coordinator's clients for their volumes.

import { afterAll, beforeEach, onTestFinished } from "vitest";
import { createVolumeClient, type VolumeClientInput } from "#coordinator/volumes/clients/volume-client.ts";
import { createVolumeReplicaClient } from "#coordinator/volumes/volume-replica-client.ts";
import type { Volume } from "#core/model/records.ts";
import type { MountingContainer } from "#ports/engine-volumes.ts";
import { LocalNode, localTransports } from "../local-node.ts";
import { DESCRIBE_CONTENTS, FILL } from "../sample-files.ts";

export const VOLUME = { id: "v1", name: "data", labels: {} } as Volume;
export const [DATA, INCOMING, COPYING] = ["data", "davit-incoming-v1", "davit-copying-v1"].map(
  (name) => `volumes/${name}/_data`,
) as [string, string, string];
export const CONTAINER: MountingContainer = { id: "1", name: "db", state: "running", labels: {} };

export const contentsOf = (host: LocalNode, folder: string): string => host.sh(`cd ${folder}; ${DESCRIBE_CONTENTS}`);

/** Gives the node's volumes a small disk. */
export function mountDisk(host: LocalNode, options: string): void {
  host.sh(`mount -t tmpfs -o ${options} tmpfs volumes`);
  onTestFinished(() => void host.sh("umount -l volumes"));
}

/** Gives the calling test file its own two nodes, which are reset before each test. */
export function useTwoNodes() {
  const [from, to] = [new LocalNode("n1"), new LocalNode("n2")];
  const input = {
    ...localTransports(from, to),
    clusterId: "c",
  } as unknown as VolumeClientInput;
  const [volumes, replicas] = [createVolumeClient(input), createVolumeReplicaClient(input)];

  beforeEach(() => {
    for (const host of [from, to]) host.reset();
    from.sh(`mkdir -p ${DATA}/a; cd ${DATA}; head -c 100000 /dev/urandom > a/large; echo 1 > small`);
  });
  afterAll(() => {
    for (const host of [from, to]) host.remove();
  });

  const write = (script: string): string => from.sh(`cd ${DATA}; ${script}`);

  /** Mounts a regular file over `a/large` that cannot be read: the loopback interface has no speed. */
  function failReads(file = "/sys/class/net/lo/speed"): () => void {
    write(`mount --bind -o ro ${file} a/large`);
    const repair = (): void => void write("! mountpoint -q a/large || umount a/large");
    onTestFinished(repair);
    return repair;
  }

  const fill = (): string => write(FILL);

  return { from, to, input, volumes, replicas, write, failReads, fill };
}
