// Stores the newest epoch that this node has accepted. An epoch (a number and a nonce) identifies one run of the
// coordinator process. The coordinator sends the history of all its epochs, and is accepted only if that history
// contains the stored epoch. The new epoch is saved to disk before the agent follows that coordinator's instructions. A
// coordinator with old data therefore cannot take over the node.

import { SerialQueue } from "#core/base/serial-queue.ts";
import type { Epoch, EpochHistory } from "#core/model/nodes/lease.ts";
import type { AgentDisk } from "../os/disk.ts";
import { readState } from "../state/read-state.ts";

const EPOCH_FILE = "epoch.json";
/**
 * The file with the coordinator's epoch history. After a restore from a backup, the coordinator reads this file to find
 * the missing epochs.
 */
const HISTORY_FILE = "epochs.json";
/** The file with the token of the newest accepted epoch. It proves to another coordinator that this epoch exists. */
const PROOF_FILE = "epoch-proof.json";

type EpochProof = { readonly nonce: string; readonly token: string };

export type EpochCheck = { readonly kind: "accepted" } | { readonly kind: "forked"; readonly message: string };

export class EpochStore {
  readonly #disk: AgentDisk;
  #newest: Epoch | undefined;
  readonly #queue = new SerialQueue();

  private constructor(disk: AgentDisk, newest: Epoch | undefined) {
    this.#disk = disk;
    this.#newest = newest;
  }

  static async load(disk: AgentDisk): Promise<EpochStore> {
    return new EpochStore(disk, (await readState(disk, EPOCH_FILE)) as Epoch | undefined);
  }

  get newest(): Epoch | undefined {
    return this.#newest;
  }

  /** Returns the token with which the newest accepted coordinator opened its session, if it is stored. */
  async readProofToken(): Promise<string | undefined> {
    return (await this.#readProof())?.token;
  }

  /** Stores the token of an accepted epoch, unless one is stored already or a newer epoch was accepted meanwhile. */
  saveProofToken(epoch: Epoch, token: string): Promise<void> {
    return this.#queue.run(async () => {
      if (this.#newest?.nonce !== epoch.nonce || (await this.#readProof())?.nonce === epoch.nonce) return;
      await this.#disk.write(PROOF_FILE, JSON.stringify({ nonce: epoch.nonce, token } satisfies EpochProof));
    });
  }

  async #readProof(): Promise<EpochProof | undefined> {
    return (await readState(this.#disk, PROOF_FILE).catch(() => undefined)) as EpochProof | undefined;
  }

  /** Returns the epochs that this node has seen, oldest first, ending with the newest accepted one. */
  async epochHistory(): Promise<EpochHistory> {
    // Older agent versions did not write this file.
    const storedHistory = (await readState(this.#disk, HISTORY_FILE).catch(() => undefined)) as
      | EpochHistory
      | undefined;
    const newest = this.#newest;
    if (newest === undefined) return [];
    return [...(storedHistory ?? []).filter((epoch) => !isSameEpoch(epoch, newest)), newest];
  }

  /**
   * Accepts `newEpoch`, the last one in `history`, if the history contains the newest accepted epoch; otherwise the
   * result is "forked". An accepted epoch is on disk when this resolves.
   */
  accept(newEpoch: Epoch, history: EpochHistory): Promise<EpochCheck> {
    // Calls are queued, so that each call is checked against the epoch that the previous call stored.
    return this.#queue.run(() => this.#accept(newEpoch, history));
  }

  async #accept(newEpoch: Epoch, history: EpochHistory): Promise<EpochCheck> {
    const newest = this.#newest;
    const last = history.at(-1);
    if (last === undefined || !isSameEpoch(last, newEpoch))
      return {
        kind: "forked",
        message: "the coordinator's token does not name the last epoch in the coordinator's epoch chain",
      };
    if (newest !== undefined && !history.some((epoch) => isSameEpoch(epoch, newest))) {
      return {
        kind: "forked",
        message: `the coordinator's data is old or belongs to another cluster: it does not contain epoch ${newest.epoch}, which this node has accepted`,
      };
    }
    if (newest !== undefined && isSameEpoch(newest, newEpoch)) return { kind: "accepted" };
    await this.#disk.write(HISTORY_FILE, JSON.stringify(history));
    await this.#disk.write(EPOCH_FILE, JSON.stringify(newEpoch));
    this.#newest = newEpoch;
    return { kind: "accepted" };
  }
}

function isSameEpoch(a: Epoch, b: Epoch): boolean {
  return a.epoch === b.epoch && a.nonce === b.nonce;
}
