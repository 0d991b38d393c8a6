// Sends encrypted state backups to the nodes, so that a lost coordinator can be rebuilt from any node. A backup is sent
// a few seconds after a change, at most every two minutes, and at a graceful shutdown. A failed upload blocks nothing
// and is retried with the next backup.

import type { RecoveryView } from "../contract/system.ts";
import { reasonOf } from "../core/model/errors.ts";
import type { PackedBackup } from "../core/model/backup.ts";
import type { NodeId } from "../core/model/ids.ts";
import type { Change, Node } from "../core/model/records.ts";
import { type CopyHeader, copyName } from "../core/model/state-copy.ts";
import { Controller, type ControllerContext, type NextRunMs } from "./controllers/controller.ts";

/** Not immediately after a change, because changes often arrive in bursts. */
const LOOK_EVERY_MS = 10_000;
export const COPY_EVERY_MS = 120_000;
/** Limits the final backup at shutdown, because the process must exit in time and nodes may be unreachable. */
const LAST_COPY_MS = 4_000;
/** Changes of these kinds need no backup, because agents report them again when they reconnect. */
const OBSERVED: ReadonlySet<Change["kind"]> = new Set(["taskStatus", "nodeStatus"]);

export type StateCopiesInput = {
  readonly backup: () => Promise<PackedBackup>;
  readonly seal: (header: CopyHeader, backup: Uint8Array) => Uint8Array;
  /** Returns the connected nodes whose agents can store a state backup. */
  readonly nodes: () => readonly Node[];
  readonly send: (node: Node, name: string, copy: Uint8Array) => Promise<void>;
};

type Kept = { readonly revision: number; readonly sentMs: number; readonly at: string; readonly sizeBytes: number };

export class StateCopies extends Controller {
  readonly #input: StateCopiesInput;
  readonly #kept = new Map<NodeId, Kept>();
  readonly #problems = new Map<NodeId, string>();
  /** The newest revision that needs a backup. A coordinator start counts as a change. */
  #wanted: number;
  #sending: Promise<void> | undefined;

  constructor(context: ControllerContext, input: StateCopiesInput) {
    super(context, { name: "state-backups", firstRunAfterMs: LOOK_EVERY_MS, retryMs: LOOK_EVERY_MS });
    this.#input = input;
    this.#wanted = context.queue.revision;
    context.queue.onCommit((changes, revision) => {
      if (changes.some(({ kind }) => !OBSERVED.has(kind))) this.#wanted = revision;
    });
  }

  protected override async reconcile(): Promise<NextRunMs> {
    await this.#look(COPY_EVERY_MS);
    return LOOK_EVERY_MS;
  }

  /** Sends a final backup with the latest changes. Takes a few seconds at most. */
  override async flush(): Promise<void> {
    const { clock } = this.context;
    const tooLong = Promise.withResolvers<void>();
    const timer = clock.after(LAST_COPY_MS, tooLong.resolve);
    const last = async (): Promise<void> => {
      // Wait for a running backup, then send another: it may lack the latest changes. Ignore its failure.
      await this.#sending?.catch(() => undefined);
      await this.#look(0);
    };
    await Promise.race([last(), tooLong.promise]).finally(() => timer.cancel());
  }

  /** Lists each node's latest backup since this coordinator started, sorted by node name. */
  list(): RecoveryView["copies"] {
    const { node: nodes } = this.context.queue.state;
    return [...nodes.values()]
      .sort((a, b) => (a.name < b.name ? -1 : 1))
      .map(({ id, name }) => {
        const kept = this.#kept.get(id);
        const problem = this.#problems.get(id);
        return {
          node: name,
          ...(kept === undefined ? {} : { at: kept.at, sizeBytes: kept.sizeBytes }),
          ...(problem === undefined ? {} : { problem }),
        };
      });
  }

  #look(everyMs: number): Promise<void> {
    this.#sending ??= this.#send(everyMs).finally(() => (this.#sending = undefined));
    return this.#sending;
  }

  async #send(everyMs: number): Promise<void> {
    const { clock } = this.context;
    const { nodes, backup, seal } = this.#input;
    const isDue = ({ id }: Node): boolean => {
      const kept = this.#kept.get(id);
      return kept === undefined || (kept.revision < this.#wanted && clock.bootMs() - kept.sentMs >= everyMs);
    };
    const due = nodes().filter(isDue);
    if (due.length === 0) return;
    const { manifest, bytes } = await backup();
    const { clusterId, createdAt, davitVersion, epoch, revision } = manifest;
    const copy = seal({ format: 1, clusterId, createdAt, davitVersion, epoch, revision }, bytes);
    const kept = { revision, sentMs: clock.bootMs(), at: createdAt, sizeBytes: copy.length };
    await Promise.all(due.map((node) => this.#sendTo(node, copyName(manifest), copy, kept)));
  }

  async #sendTo(node: Node, name: string, copy: Uint8Array, kept: Kept): Promise<void> {
    try {
      await this.#input.send(node, name, copy);
      this.#kept.set(node.id, kept);
      this.#problems.delete(node.id);
    } catch (error) {
      const reason = reasonOf(error);
      if (this.#problems.get(node.id) !== reason)
        this.context.log.warn("a node does not keep a copy of the state", { node: node.name, reason });
      this.#problems.set(node.id, reason);
    }
  }
}
