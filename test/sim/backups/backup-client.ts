// Implements the client of the controllers for the cluster's backups on the models of the nodes and the repository.

import type { ClusterBackupClient } from "#coordinator/cluster-backups/client.ts";
import type { BackupTarget } from "#coordinator/volumes/clients/repository-client.ts";
import { reasonOf } from "#core/base/errors.ts";
import { BROKEN_INVARIANT, invariant } from "#core/base/invariant.ts";
import type { Node } from "#core/model/records.ts";
import type { ResticInput, ResticOperation, ResticResult } from "#core/protocol/backup-calls.ts";
import type { MomentOutcome, MomentStep } from "#core/protocol/moment-calls.ts";
import { type ByteStream, readAsText } from "#images/streams.ts";
import type { Lifetime } from "../kernel/scheduler.ts";
import type { Cluster } from "../world/cluster.ts";
import type { NodeBackups } from "./node-backups.ts";
import { Mailbox, NodeOperation } from "./node-operation.ts";
import { LOCKED_ERROR, type SimRepository } from "./repository.ts";

const START_MS = 50;

export type BackupClientInput = {
  readonly cluster: Cluster;
  readonly nodes: NodeBackups;
  readonly repository: SimRepository;
  /** Decides whether the connection of an operation breaks just before its answer. */
  readonly losesAnswer: () => boolean;
};

type Work<Result> = (operation: NodeOperation) => Result | Promise<Result>;
type ResticWork = {
  readonly [Name in ResticOperation]?: (input: ResticInput<Name>) => Work<ResticResult<Name>>;
};

/** The client of one coordinator process. */
export class SimBackupClient implements ClusterBackupClient {
  readonly #input: BackupClientInput;
  readonly #lifetime: Lifetime;

  constructor(input: BackupClientInput, lifetime: Lifetime) {
    this.#input = input;
    this.#lifetime = lifetime;
  }

  /** As the real client does, it removes stale locks once if the repository is locked. */
  readonly open: ClusterBackupClient["open"] = async (target) => ({
    run: (name, input) =>
      this.#runRestic(target, name, input).catch(async (error: unknown) => {
        if (reasonOf(error) !== LOCKED_ERROR) throw error;
        await this.#runRestic(target, "unlockRepository", {});
        return await this.#runRestic(target, name, input);
      }),
    runAfterHook: () => Promise.reject(new Error(`${BROKEN_INVARIANT}: no volume has a command`)),
  });

  readonly readFiles = (): never => {
    throw new Error(`${BROKEN_INVARIANT}: no user copies single files`);
  };

  readonly create: ClusterBackupClient["create"] = (target) =>
    this.#call(target, () => this.#input.repository.create());

  readonly inspect: ClusterBackupClient["inspect"] = (node, source, signal) =>
    this.#call({ node, signal }, (operation) => this.#input.nodes.inspect(operation, source));

  readonly clearIncomingFolder: ClusterBackupClient["clearIncomingFolder"] = (node, source) =>
    this.#call({ node }, (operation) => this.#input.nodes.clearIncomingFolder(operation, source));

  readonly swapFolder: ClusterBackupClient["swapFolder"] = (node, request) =>
    this.#call({ node }, (operation) => this.#input.nodes.swapFolder(operation, request));

  readonly openMoment: ClusterBackupClient["openMoment"] = (node, request, signal) => {
    const operation = this.#operationOn(node);
    const [input, output] = [new Mailbox<boolean>(), new Mailbox<MomentStep | MomentOutcome>()];
    const hold = (): Promise<void> =>
      this.#input.nodes.holdMoment(operation, request, {
        report: (message) => operation.sendToCoordinator(() => output.put(message)),
        receive: () => operation.unlessAborted(input.take()),
      });
    const ended = operation.run(hold, signal, false);
    const failure = new Promise<never>((_, reject) => void ended.catch(reject));
    failure.catch(() => undefined);
    return {
      next: () => Promise.race([output.take(), failure]),
      proceed: () => operation.sendToAgent(() => input.put(true)),
      close: async () => {
        operation.sendToAgent(() => input.put(false));
        await ended.catch(() => undefined);
      },
    };
  };

  readonly store: ClusterBackupClient["store"] = async (target, tags, bytes) => {
    const [label, text] = [target.sourceVolumeName, await readAsText(bytes)];
    const { repository } = this.#input;
    return (await this.#call(target, (operation) => repository.save(operation, { label, tags }, () => [text]))).id;
  };

  /** The stream has two parts, so that it can break off. */
  async *load(target: BackupTarget, snapshot: string): ByteStream {
    const read = (): Promise<string> => this.#call(target, () => this.#input.repository.read(snapshot).join(""));
    const text = await read();
    const half = Math.floor(text.length / 2);
    yield Buffer.from(text.slice(0, half));
    yield Buffer.from((await read()).slice(half));
  }

  #runRestic<Name extends ResticOperation>(
    target: BackupTarget,
    name: Name,
    input: ResticInput<Name>,
  ): Promise<ResticResult<Name>> {
    const { nodes, repository } = this.#input;
    const all: ResticWork = {
      listRepository: () => () => repository.list(),
      measureSnapshot: (request) => () => repository.read(request.snapshot).length,
      checkRepository: () => () => (repository.list(), null),
      unlockRepository: () => (operation) => (repository.unlock(operation), null),
      removeSnapshots: (request) => (operation) => repository.remove(operation, request.snapshots).then(() => null),
      createSnapshot: (request) => (operation) => {
        nodes.takeLock(operation, target.volumeId);
        return nodes.createSnapshot(operation, target.sourceVolumeName, request);
      },
      restoreSnapshot: (request) => (operation) => {
        nodes.takeLock(operation, target.volumeId);
        return nodes.restoreSnapshot(operation, target.volumeId, request.snapshot.id).then(() => null);
      },
      restoreInPlace: (request) => (operation) => {
        nodes.takeLock(operation, target.volumeId);
        return nodes.restoreInPlace(operation, request);
      },
    };
    const work = all[name];
    invariant(work !== undefined, `${name} is not simulated`);
    return this.#call(target, work(input));
  }

  #call<Result>(
    { node, signal }: { readonly node: Node; readonly signal?: AbortSignal | undefined },
    work: Work<Result>,
  ): Promise<Result> {
    const operation = this.#operationOn(node);
    return operation.run(
      () => operation.spend(START_MS).then(() => work(operation)),
      signal,
      this.#input.losesAnswer(),
    );
  }

  #operationOn({ id, name }: Node): NodeOperation {
    const { cluster } = this.#input;
    const host = cluster.nodes.find((one) => one.id === id);
    invariant(host !== undefined, `the coordinator calls ${name}, which is not one of its hosts`);
    return new NodeOperation(cluster, this.#lifetime, host);
  }
}
