// Sends encrypted state backups to the nodes, so that a lost coordinator can be rebuilt from any node. A backup is sent
// a few seconds after a change, at most every two minutes, and at a graceful shutdown. A failed upload blocks nothing
// and is retried with the next backup.

import type { RecoveryView } from "#contract/cluster/system.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { mainSiteNodes } from "#core/facts/nodes/sites.ts";
import type { PackedBackup } from "#core/model/cluster/backup.ts";
import { type StateBackupHeader, stateBackupHeaderOf, stateBackupName } from "#core/model/cluster/state-backup.ts";
import type { Change, Node } from "#core/model/records.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/**
 * Time between checks for changes. A backup does not follow each change immediately, because changes often arrive in
 * bursts.
 */
const CHECK_INTERVAL_MS = 10_000;
export const MIN_BACKUP_INTERVAL_MS = 120_000;
/** Timeout for the final backup at shutdown. The process must exit in time, and nodes may be unreachable. */
const FINAL_BACKUP_TIMEOUT_MS = 4_000;
/** Changes of these kinds need no backup, because agents report them again when they reconnect. */
const STATUS_KINDS: ReadonlySet<Change["kind"]> = new Set(["taskStatus", "nodeStatus"]);

export type StateBackupControllerInput = {
  readonly createBackup: () => Promise<PackedBackup>;
  readonly encrypt: (header: StateBackupHeader, backup: Uint8Array) => Uint8Array;
  /** Returns the connected nodes whose agents can store a state backup. */
  readonly eligibleNodes: () => readonly Node[];
  readonly send: (node: Node, name: string, encrypted: Uint8Array) => Promise<void>;
};

type SentBackup = {
  readonly revision: number;
  readonly sentAtBootMs: number;
  readonly createdAt: string;
  readonly sizeBytes: number;
};

export class StateBackupController extends Controller {
  readonly #input: StateBackupControllerInput;
  readonly #lastSent = new Map<NodeId, SentBackup>();
  readonly #lastErrors = new Map<NodeId, string>();
  /**
   * The revision of the latest change that needs a backup. It starts at the current revision, because a restart of the
   * coordinator counts as a change.
   */
  #requiredRevision: number;
  #sending: Promise<void> | undefined;

  constructor(context: ControllerContext, input: StateBackupControllerInput) {
    super(context, { name: "state-backups", firstRunAfterMs: CHECK_INTERVAL_MS, retryMs: CHECK_INTERVAL_MS });
    this.#input = input;
    this.#requiredRevision = context.queue.revision;
    context.queue.onCommit((changes, revision) => {
      if (changes.some(({ kind }) => !STATUS_KINDS.has(kind))) this.#requiredRevision = revision;
    });
  }

  protected override async reconcile(): Promise<NextRunMs> {
    await this.#sendIfDue(MIN_BACKUP_INTERVAL_MS);
    return CHECK_INTERVAL_MS;
  }

  /** Sends a final backup with the latest changes. Takes a few seconds at most. */
  override async flush(): Promise<void> {
    const { clock } = this.context;
    const timeout = Promise.withResolvers<void>();
    const timer = clock.after(FINAL_BACKUP_TIMEOUT_MS, timeout.resolve);
    const sendFinalBackup = async (): Promise<void> => {
      // Wait for a running backup and ignore its failure. It may lack the latest changes, so send a new backup
      // afterwards.
      await this.#sending?.catch(() => undefined);
      await this.#sendIfDue(0);
    };
    await Promise.race([sendFinalBackup(), timeout.promise]).finally(() => timer.cancel());
  }

  /** Lists each node's latest backup since this coordinator started, by name. Edge nodes get none. */
  list(): RecoveryView["copies"] {
    return mainSiteNodes(this.context.queue.state)
      .toSorted((a, b) => (a.name < b.name ? -1 : 1))
      .map(({ id, name }) => {
        const sentBackup = this.#lastSent.get(id);
        const problem = this.#lastErrors.get(id);
        return {
          node: name,
          ...(sentBackup === undefined ? {} : { at: sentBackup.createdAt, sizeBytes: sentBackup.sizeBytes }),
          ...(problem === undefined ? {} : { problem }),
        };
      });
  }

  #sendIfDue(minIntervalMs: number): Promise<void> {
    this.#sending ??= this.#send(minIntervalMs).finally(() => (this.#sending = undefined));
    return this.#sending;
  }

  async #send(minIntervalMs: number): Promise<void> {
    const { clock } = this.context;
    const { eligibleNodes, createBackup, encrypt } = this.#input;
    const isDue = ({ id }: Node): boolean => {
      const sentBackup = this.#lastSent.get(id);
      return (
        sentBackup === undefined ||
        (sentBackup.revision < this.#requiredRevision && clock.bootMs() - sentBackup.sentAtBootMs >= minIntervalMs)
      );
    };
    const dueNodes = eligibleNodes().filter(isDue);
    if (dueNodes.length === 0) return;
    const { manifest, bytes } = await createBackup();
    const { createdAt, revision } = manifest;
    const encrypted = encrypt(stateBackupHeaderOf(manifest), bytes);
    const sentBackup = { revision, sentAtBootMs: clock.bootMs(), createdAt, sizeBytes: encrypted.length };
    await Promise.all(dueNodes.map((node) => this.#sendTo(node, stateBackupName(manifest), encrypted, sentBackup)));
  }

  async #sendTo(node: Node, name: string, encrypted: Uint8Array, sentBackup: SentBackup): Promise<void> {
    try {
      await this.#input.send(node, name, encrypted);
      this.#lastSent.set(node.id, sentBackup);
      this.#lastErrors.delete(node.id);
    } catch (error) {
      const reason = reasonOf(error);
      if (this.#lastErrors.get(node.id) !== reason)
        this.context.log.warn("cannot store a state backup on a node", { node: node.name, reason });
      this.#lastErrors.set(node.id, reason);
    }
  }
}
