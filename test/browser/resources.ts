// Adds a secret, a stored image, a function and backups to the sample cluster, and acts as the controllers that carry
// out backups and restores.

import { expect, vi } from "vitest";
import { recordBackup, recordRestoreStaged } from "#core/commands/backups/backup-results.ts";
import { addImage } from "#core/commands/images/images.ts";
import { completeTransfer } from "#core/commands/volumes/transfer-stages.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { deploy, type Serving } from "#test/api/serving.ts";
import { load } from "#test/compose/harness.ts";
import { POLL_OPTIONS } from "#test/dashboard/serving.ts";

const FUNCTION = `
services:
  hello:
    secrets: [smtp_password]
    x-davit: { function: ./hello.ts, ingress: [{ host: hello.example.com, path: /api, tls: "off" }] }
secrets: { smtp_password: { external: true } }
`;

export async function addResources(serving: Serving): Promise<void> {
  const { client, backend } = serving;
  await client("PUT /v1/secrets/{name}", { name: "smtp_password", body: { data: btoa("hunter2") } });
  const config = { digest: `sha256:${"a".repeat(64)}`, sizeBytes: 50_000_000 };
  await backend.mutate(addImage({ name: "tools:1" }, { config, layers: [], platform: "linux/amd64" }));
  useCurrentAgents(serving);
  await deploy(client, load(FUNCTION, { name: "fn-hello" }).stack ?? expect.fail("the function does not load"));
  backend.run(5_000);
  await client("POST /v1/volumes/{ref}/backup", { ref: "shop_data", body: { repository: "n2:/srv/backups" } });
  await finishBackup(serving, "1a2b3c4d");
}

/** Functions and restores need agents of the current release. */
export function useCurrentAgents({ backend }: Serving): void {
  const { nodeStatus } = backend.model.state;
  for (const [id, status] of nodeStatus) nodeStatus.set(id, { ...status, protocol: PROTOCOL_VERSION });
}

/** Waits until a backup or a restore has been requested, and returns the fields that identify it. */
export async function requestedRun({ backend }: Serving): Promise<Parameters<typeof recordRestoreStaged>[0]> {
  return await vi.waitFor(() => {
    const [{ id, run } = expect.fail("no volume has backups")] = backend.model.state.volumeBackup.values();
    return { id, runId: run?.id ?? expect.fail("nothing was requested"), nowMs: backend.model.nowMs };
  }, POLL_OPTIONS);
}

export async function finishBackup(serving: Serving, snapshot: string): Promise<void> {
  const { backend } = serving;
  const run = await requestedRun(serving);
  const bytes = 5 * 1024 ** 2;
  const snapshots = [...backend.snapshotsOf("shop_data"), { id: snapshot, atMs: run.nowMs, bytes }];
  backend.snapshotsOf = () => snapshots;
  const usedSettings = { repository: "n2:/srv/backups", password: "volume_backup_password" };
  await backend.mutate(
    recordBackup({
      ...run,
      usedSettings,
      snapshot,
      bytes,
      hasRecoveryPassword: true,
      description: "1 MiB of 5 MiB were new",
    }),
  );
  backend.run(1_000);
}

export async function finishDownload(serving: Serving): Promise<void> {
  const { backend } = serving;
  const run = await requestedRun(serving);
  const input: Parameters<typeof recordRestoreStaged>[1] = {
    isConnected: (id) => backend.model.presence.get(id) === "ready",
    worldOf: (state) => ({ ...backend.world(), state }),
  };
  await backend.mutate((state, context) => recordRestoreStaged(run, input, context)(state));
}

export async function finishTransfer({ backend }: Serving): Promise<void> {
  const [{ id, volumeIds } = expect.fail("there is no transfer")] = backend.model.state.volumeTransfer.values();
  await backend.mutate(completeTransfer(id, new Map(volumeIds.map((volume) => [volume, "shop_data.replaced-5e6f"]))));
}
