// Connects the coordinator's restic client to the agent's real backup operations, in a local directory.

import { existsSync, mkdirSync, rmSync } from "node:fs";
import type { VolumeOperations } from "#coordinator/agent-client/volume-operations.ts";
import { createRepositoryClient, type RepositoryClient } from "#coordinator/volumes/clients/repository-client.ts";
import { createResticClient, type ResticClient } from "#coordinator/volumes/clients/restic-client.ts";
import type { EngineVolume, EngineVolumes, MountingContainer } from "#ports/engine-volumes.ts";
import { createSystemClock } from "#system/clock.ts";
import { PAUSE_DEPS } from "#test/agent/volumes/local-node.ts";
import { runCaptured } from "#workers/agent/volumes/backup/backup-host.ts";
import { createBackupOperations } from "#workers/agent/volumes/backup/operations.ts";
import type { OperationContext } from "#workers/agent/volumes/base/operation.ts";
import { localHosts, type LocalNode } from "../local-hosts.ts";

/**
 * `users` are the containers that mount any volume, and `driverOpts` are the driver options of each volume. The file
 * `at-reserve` makes the disk of every repository count as almost full.
 */
export function localRestic(host: LocalNode, users: readonly MountingContainer[], driverOpts = {}): ResticClient {
  return createResticClient(localRepositoryClient(host, users, driverOpts));
}

export function localRepositoryClient(
  host: LocalNode,
  users: readonly MountingContainer[],
  driverOpts = {},
): RepositoryClient {
  const PATH = `${host.root}/bin:${process.env["PATH"] ?? ""}`;
  const handlers = createBackupOperations(
    (argv, options) => runCaptured(argv, { ...options, untrustedFolders: [], env: { ...options?.env, PATH } }),
    async () => existsSync(`${host.root}/at-reserve`),
  );
  const context = localContext(host, users, driverOpts);
  const call = (_node: unknown, name: keyof typeof handlers, request: never): unknown =>
    handlers[name](context, request);
  const transports = { ...localHosts(host), operations: { call } as VolumeOperations };
  return createRepositoryClient(transports);
}

export function localContext(host: LocalNode, users: readonly MountingContainer[], driverOpts = {}): OperationContext {
  return {
    volumes: folderVolumes(`${host.root}/volumes`, users, driverOpts),
    clock: createSystemClock(),
    clusterId: "c",
    ...PAUSE_DEPS,
    stateDir: `${host.root}/state`,
    runtimeDir: host.root,
    input: (async function* () {})(),
    output: async () => undefined,
    signal: new AbortController().signal,
  };
}

function folderVolumes(
  root: string,
  users: readonly MountingContainer[],
  options: EngineVolume["options"],
): EngineVolumes {
  const volumeOf = (name: string): EngineVolume => ({
    name,
    path: `${root}/${name}/_data`,
    driver: "local",
    labels: {},
    options,
  });
  return {
    list: async () => [],
    containersWriting: async () => [],
    inspect: async (name) => (existsSync(volumeOf(name).path) ? volumeOf(name) : undefined),
    create: async (name) => {
      mkdirSync(volumeOf(name).path, { recursive: true });
      return volumeOf(name);
    },
    remove: async (name) => rmSync(`${root}/${name}`, { recursive: true, force: true }),
    containersUsing: async () => users,
  };
}
