// Defines what a member of a pair (a primary coordinator and its standby) needs from the outside world: its own copy of
// the database, and connections to the other member and to the agents.

import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { IssuerKey, Node } from "#core/model/records.ts";
import type { StoredImage } from "#core/model/services/image.ts";
import type { State } from "#core/model/world.ts";
import type { PairReply, PairRequest } from "#core/pair/messages.ts";
import type { DatabaseHead, PairRecord } from "#core/pair/pair-record.ts";
import type { ControlStream } from "./node-session.ts";
import type { Signer } from "./signer.ts";
import type { Store } from "./store.ts";

/**
 * One transaction that is on this member's disk. `head` says how far the database is written. Only the store reads
 * `serialized`, which is absent if the transaction cannot be replayed. The standby then needs a copy of the database.
 */
export type RecordedWrite = { readonly head: DatabaseHead; readonly serialized?: string };

/** The kinds of records that a member reads without being the coordinator. */
export const MEMBER_RECORD_KINDS = ["cluster", "node", "issuerKey", "clusterKey", "image"] as const;

/** A member's own database. Calls are carried out and answered in order, and fail like `Store.commit`. */
export interface PairMemberStore extends Store {
  /** The newest schema that this davit can open. */
  readonly maxSchemaVersion: number;
  head(): Promise<DatabaseHead>;
  /** Reads the epochs (the coordinator's starts) and MEMBER_RECORD_KINDS. Unlike `load`, it works before `migrate`. */
  loadForMember(): Promise<{ readonly state: State; readonly epochHistory: EpochHistory }>;
  /**
   * Sets the listener for writes. While the pair record (which names the primary) exists, the listener gets each write
   * before that write's promise resolves. The listener also gets the write that deletes the pair record, but not the
   * writes of `replay` and `replaceWithDump`.
   */
  onWrite(listener: (write: RecordedWrite) => void): void;
  /** Writes or deletes the pair record. */
  putPairRecord(pairRecord: PairRecord | undefined): Promise<void>;
  /** Adds the epochs that this database lacks. Returns the number of the newest epoch. */
  addMissingEpochs(epochs: EpochHistory): Promise<number>;
  /** Brings the database to the newest schema. A member does this only when it becomes the coordinator. */
  migrate(): Promise<void>;
  /** Repeats the other member's writes, all in one transaction. */
  replay(texts: readonly string[]): Promise<DatabaseHead>;
  /** Returns the whole database as text. */
  dump(): Promise<Required<RecordedWrite>>;
  /** Replaces the database with a copy, atomically. With `keepsOldDatabase`, the old one is kept in a folder `replaced-…`. */
  replaceWithDump(text: string, keepsOldDatabase: boolean): Promise<DatabaseHead>;
  /** Writes and syncs a file, to find out whether the disk works. */
  testDisk(): Promise<void>;
  /** Reads a small file that is not replicated. Returns undefined if it does not exist. */
  readFile(name: string): Promise<string | undefined>;
  /** Writes a small JSON file that is not replicated, atomically and durably. */
  writeFile(name: string, text: string): Promise<void>;
  /** Deletes a file of `writeFile` durably, if it exists. */
  deleteFile(name: string): Promise<void>;
}

/**
 * Confirms that this coordinator has not been replaced, by a fresh round trip to its standby. Returns undefined if no
 * standby could have replaced it. Rejects with `unavailable` if this coordinator stops being the primary first.
 */
export type ConfirmPrimary = () => Promise<void> | undefined;

/** An open connection between the members, which delivers messages in order until it closes. */
export interface PeerStream<Out, In> {
  send(message: Out): void;
  /** Sets the listener for incoming messages. Messages that arrived earlier are passed to it too. */
  onFrame(listener: (message: In) => void): void;
  /** Sets the listener for the closing of the stream. It is called once, also if the stream is closed already. */
  onClose(listener: (reason: string) => void): void;
  close(reason: string): void;
}

export type DialedStream = PeerStream<PairRequest, PairReply>;
export type AcceptedStream = PeerStream<PairReply, PairRequest>;

/** `state` has the records of MEMBER_RECORD_KINDS, and with them the keys that connections need. */
export interface PairNetwork {
  /** Opens a new connection to the other member. Rejects within seconds if it does not answer. */
  dialMember(node: Node, state: State): Promise<DialedStream>;
  /** Opens a control stream to an agent, which may be the witness (the tie-breaker between the members). */
  dialAgent(node: Node, state: State): Promise<ControlStream>;
  /** Returns a signer that uses the newest of these keys. */
  signerOf(keys: () => readonly IssuerKey[]): Signer;
  /** Resolves when the layers of these images are on the standby's disk. Calls `onProgress` while data flows. */
  sendLayers(standby: Node, images: readonly StoredImage[], state: State, onProgress: () => void): Promise<void>;
}
