// Runs restic on the repository of the whole cluster, and the other calls to nodes that its backups and a rebuild need.

import { PassThrough } from "node:stream";
import { isRepositoryMissing, isWrongPassword } from "#core/backups/volume-backups.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { DataFacts, ListedSnapshot } from "#core/model/cluster/cluster-backup.ts";
import type { Node } from "#core/model/records.ts";
import type { FolderSwap } from "#core/protocol/cluster-backup-calls.ts";
import type { MomentOutcome, MomentRequest, MomentStep } from "#core/protocol/moment-calls.ts";
import type { ByteStream } from "#images/streams.ts";
import { runToCompletion, type VolumeOperations } from "../agent-client/volume-operations.ts";
import type { MomentRepository } from "../volumes/clients/moment-snapshot.ts";
import { type BackupTarget, repositoryAccessOf, type RepositoryClient } from "../volumes/clients/repository-client.ts";
import { repositoryWithLockRetry } from "../volumes/clients/restic-client.ts";

/** One node's part in a moment. After a step, `proceed` lets it go on. It holds the moment until `close`. */
export type MomentSession = {
  readonly next: () => Promise<MomentStep | MomentOutcome>;
  readonly proceed: () => void;
  readonly close: () => Promise<void>;
};

export type ClusterBackupClient = Pick<RepositoryClient, "readFiles"> & {
  /** Installs restic on the target's node, unless it is there. */
  readonly open: (target: BackupTarget) => Promise<Pick<MomentRepository, "run" | "runAfterHook">>;
  /** Creates the repository in a format that all `nodes` can read. */
  readonly create: (target: BackupTarget, nodes: readonly Node[]) => Promise<void>;
  readonly inspect: (
    node: Node,
    source: string,
    signal?: AbortSignal,
    knownFolders?: Readonly<Record<string, string>>,
  ) => Promise<DataFacts>;
  /** Returns why the folder cannot be exchanged, if it cannot. */
  readonly clearIncomingFolder: (node: Node, source: string) => Promise<string | undefined>;
  readonly swapFolder: (node: Node, request: FolderSwap) => Promise<{ readonly keptAs?: string }>;
  readonly openMoment: (node: Node, request: MomentRequest, signal?: AbortSignal) => MomentSession;
  /** Returns the ID of the new snapshot. The target's node must reach the repository by itself, as for `load`. */
  readonly store: (target: BackupTarget, tags: readonly string[], bytes: ByteStream) => Promise<string>;
  readonly load: (target: BackupTarget, snapshot: string) => ByteStream;
};

export function createClusterBackupClient(client: RepositoryClient, operations: VolumeOperations): ClusterBackupClient {
  return {
    open: async (target) => {
      await client.installRestic(target.node);
      return repositoryWithLockRetry(client, target, []);
    },
    create: async (target, nodes) => {
      const risk = await client.unsafeFolderReason(target);
      if (risk !== undefined)
        throw new DavitError("conflict", `this folder cannot hold backups: ${risk}. Choose another repository`);
      await client.init(target, await client.newestCommonFormat(nodes));
    },
    readFiles: client.readFiles,
    inspect: (node, source, signal, knownFolders) =>
      operations.call(node, "inspectData", { source, ...(knownFolders && { knownFolders }) }, { signal }),
    clearIncomingFolder: async (node, source) =>
      (await operations.call(node, "clearIncomingFolder", { source })).obstacle,
    swapFolder: (node, request) => operations.call(node, "swapFolder", request),
    openMoment: (node, request, signal) => {
      const input = new PassThrough();
      const holding = operations.stream(node, "holdMoment", request, { input, signal });
      return {
        next: async () => JSON.parse(Buffer.from((await holding.next()).value ?? []).toString()) as MomentOutcome,
        proceed: () => void input.write("\n"),
        close: async () => {
          input.end();
          await runToCompletion(holding).catch(() => undefined);
        },
      };
    },
    store: async (target, tags, bytes) => {
      let sentBytes = 0;
      async function* counted(): ByteStream {
        for await (const chunk of bytes) {
          sentBytes += chunk.length;
          yield chunk;
        }
      }
      const request = { access: repositoryAccessOf(target), input: { tags } };
      const stored = await operations.call(target.node, "storeStream", request, {
        input: counted(),
        signal: target.signal,
      });
      if (stored.bytes === sentBytes) return stored.snapshot;
      throw new DavitError("unavailable", `restic has stored ${stored.bytes} of ${sentBytes} bytes`);
    },
    load: (target, snapshot) =>
      operations.stream(
        target.node,
        "loadStream",
        { access: repositoryAccessOf(target), input: { snapshot } },
        { signal: target.signal },
      ),
  };
}

/** Returns undefined if there is no repository. */
export async function listRepository(
  client: ClusterBackupClient,
  target: BackupTarget,
): Promise<readonly ListedSnapshot[] | undefined> {
  try {
    return await (await client.open(target)).run("listRepository", {});
  } catch (error) {
    if (isRepositoryMissing(reasonOf(error))) return undefined;
    if (!isWrongPassword(reasonOf(error))) throw error;
    throw new DavitError("conflict", "the repository has the backups of a cluster with another recovery key", {
      hint: "choose another folder. To bring that cluster back, run `davit init --from PLACE HOST` with new hosts",
      cause: error,
    });
  }
}
