// Tracks the agent's side of the node's lease, its time-limited right to its tasks. The coordinator renews the lease by
// acknowledging a heartbeat; no other frame renews it. The lease runs from the time when that heartbeat was SENT,
// measured as time since boot (Gray and Cheriton, 1989). The lease is stored on tmpfs, so its remaining time survives
// an agent restart but not a reboot. A task that must never run twice also has a task lease, and is stopped when that
// lease expires.

import { reasonOf } from "#core/base/errors.ts";
import { type DocumentVersion, compareDocumentVersions } from "#core/model/nodes/document-version.ts";
import type { Clock } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { AgentDisk } from "../os/disk.ts";

const LEASE_FILE = "lease.json";
type StoredLease = { readonly endsBootMs: number; readonly confirmedBootMs?: number };

export class LeaseStore {
  readonly #disk: AgentDisk;
  readonly #clock: Clock;
  readonly #log: Log;
  #lease: AgentLease;
  #isWriting = false;
  /** Called when task leases are renewed, so that these tasks can continue or start. */
  onConfirmed: () => void = () => {};

  private constructor(disk: AgentDisk, clock: Clock, log: Log, lease: AgentLease) {
    this.#disk = disk;
    this.#clock = clock;
    this.#log = log;
    this.#lease = lease;
  }

  static async load(disk: AgentDisk, clock: Clock, log: Log): Promise<LeaseStore> {
    const text = await disk.readVolatile(LEASE_FILE);
    const { endsBootMs, confirmedBootMs } = text === undefined ? { endsBootMs: 0 } : (JSON.parse(text) as StoredLease);
    return new LeaseStore(disk, clock, log, initialLease(endsBootMs, confirmedBootMs));
  }

  /** When the node's lease expires, in boot-time milliseconds. */
  get endsBootMs(): number {
    return this.#lease.endsBootMs;
  }

  /** When the newest confirmed heartbeat was sent, in boot-time milliseconds. Task leases count from then. */
  get confirmedBootMs(): number {
    return this.#lease.confirmedBootMs;
  }

  /**
   * Returns the milliseconds left on a task's lease. `leaseMs` is the full length of that lease. If the result is 0 or
   * less, the lease has expired.
   */
  remainingTaskLeaseMs(leaseMs: number): number {
    return this.#lease.confirmedBootMs + leaseMs - this.#clock.bootMs();
  }

  get isValid(): boolean {
    return isLeaseValid(this.#lease, this.#clock.bootMs());
  }

  beginSession(): void {
    this.#lease = beginSession(this.#lease);
  }

  /** Records that a heartbeat is being sent, and returns its sequence number. */
  recordHeartbeat(): number {
    const { lease, seq } = recordHeartbeatSent(this.#lease, this.#clock.bootMs());
    this.#lease = lease;
    return seq;
  }

  /**
   * Applies a lease renewal. `requiredVersion` is the assignments version that the node must have before the renewal
   * extends task leases. `storedVersion` is the version that the node has.
   */
  renew(seq: number, leaseMs: number, requiredVersion?: DocumentVersion, storedVersion?: DocumentVersion): void {
    this.#setLease(confirmLease(applyRenewal(this.#lease, seq, leaseMs, requiredVersion), storedVersion));
  }

  /** Call this when new assignments are stored. Renewals that were waiting for this version now take effect. */
  confirmRenewals(storedVersion: DocumentVersion | undefined): void {
    this.#setLease(confirmLease(this.#lease, storedVersion));
  }

  #setLease(lease: AgentLease): void {
    const previousLease = this.#lease;
    this.#lease = lease;
    if (lease.endsBootMs !== previousLease.endsBootMs || lease.confirmedBootMs !== previousLease.confirmedBootMs)
      void this.#write();
    if (lease.confirmedBootMs !== previousLease.confirmedBootMs) this.onConfirmed();
  }

  async #write(): Promise<void> {
    if (this.#isWriting) return;
    this.#isWriting = true;
    try {
      for (let written: AgentLease | undefined; written !== this.#lease;) {
        written = this.#lease;
        await this.#disk.writeVolatile(LEASE_FILE, JSON.stringify(toStoredLease(written)));
      }
    } catch (error) {
      this.#log.error("cannot write the lease", { reason: reasonOf(error) });
    } finally {
      this.#isWriting = false;
    }
  }
}

/** Omits `confirmedBootMs` if nothing was confirmed in this boot, because JSON cannot represent -Infinity. */
function toStoredLease({ endsBootMs, confirmedBootMs }: AgentLease): StoredLease {
  return { endsBootMs, ...(Number.isFinite(confirmedBootMs) ? { confirmedBootMs } : {}) };
}

/** The number of heartbeats whose send time is kept. A renewal for an older heartbeat would already have expired. */
export const MAX_TRACKED_HEARTBEATS = 64;

export type AgentLease = {
  /** When the lease expires, in milliseconds since boot, or 0 if no lease has been granted since the boot. */
  readonly endsBootMs: number;
  /** The sequence number of the last acknowledged heartbeat. */
  readonly lastAcknowledgedSeq: number;
  /** The send time (boot time) of each heartbeat of the current session, by sequence number. */
  readonly sendTimesBySeq: ReadonlyMap<number, number>;
  readonly nextSeq: number;
  /**
   * When the newest confirmed heartbeat was sent, in milliseconds since boot, or -Infinity if none has been confirmed
   * since the boot. All task leases are measured from this time. The coordinator's acknowledgement of a heartbeat names
   * a version of the assignments. The heartbeat is confirmed once this node has stored that version.
   */
  readonly confirmedBootMs: number;
  /** Acknowledged heartbeats whose assignments version has not arrived yet, oldest first. */
  readonly pendingRenewals: readonly PendingRenewal[];
};

type PendingRenewal = { readonly sentMs: number; readonly requiredVersion: DocumentVersion };

/** Returns the lease state at agent startup. It keeps only the remaining time of a lease from the same boot. */
export function initialLease(endsBootMs = 0, confirmedBootMs = Number.NEGATIVE_INFINITY): AgentLease {
  return {
    endsBootMs,
    lastAcknowledgedSeq: 0,
    sendTimesBySeq: new Map(),
    nextSeq: 1,
    confirmedBootMs,
    pendingRenewals: [],
  };
}

/**
 * Starts a new session. Acknowledgements for the previous session's heartbeats are ignored from now on, but the
 * remaining lease time is kept.
 */
export function beginSession(lease: AgentLease): AgentLease {
  return { ...lease, lastAcknowledgedSeq: lease.nextSeq - 1, sendTimesBySeq: new Map(), pendingRenewals: [] };
}

/** Records a heartbeat that is about to be sent, and returns its sequence number. */
export function recordHeartbeatSent(
  lease: AgentLease,
  bootMs: number,
): { readonly lease: AgentLease; readonly seq: number } {
  const seq = lease.nextSeq;
  const sendTimesBySeq = new Map(lease.sendTimesBySeq);
  sendTimesBySeq.set(seq, bootMs);
  sendTimesBySeq.delete(seq - MAX_TRACKED_HEARTBEATS);
  return { lease: { ...lease, sendTimesBySeq, nextSeq: seq + 1 }, seq };
}

/**
 * Applies a lease renewal. The renewal is ignored if its heartbeat was never sent, or is not newer than the last
 * acknowledged heartbeat.
 */
export function applyRenewal(
  lease: AgentLease,
  seq: number,
  leaseMs: number,
  requiredVersion?: DocumentVersion,
): AgentLease {
  const sentMs = lease.sendTimesBySeq.get(seq);
  if (sentMs === undefined || seq <= lease.lastAcknowledgedSeq) return lease;
  const renewals = requiredVersion === undefined ? [] : [{ sentMs, requiredVersion }];
  const pendingRenewals = [...lease.pendingRenewals, ...renewals].slice(-MAX_TRACKED_HEARTBEATS);
  return {
    ...lease,
    pendingRenewals,
    lastAcknowledgedSeq: seq,
    endsBootMs: Math.max(lease.endsBootMs, sentMs + leaseMs),
  };
}

/**
 * Confirms the renewals that require the stored assignments version or an earlier one. Only confirmed renewals extend
 * task leases.
 */
export function confirmLease(lease: AgentLease, storedVersion: DocumentVersion | undefined): AgentLease {
  const hasRequiredVersion = ({ requiredVersion }: PendingRenewal): boolean =>
    storedVersion !== undefined && compareDocumentVersions(requiredVersion, storedVersion) <= 0;
  const confirmedTimes = lease.pendingRenewals.filter(hasRequiredVersion).map(({ sentMs }) => sentMs);
  if (confirmedTimes.length === 0) return lease;
  const pendingRenewals = lease.pendingRenewals.filter((renewal) => !hasRequiredVersion(renewal));
  return { ...lease, pendingRenewals, confirmedBootMs: Math.max(lease.confirmedBootMs, ...confirmedTimes) };
}

/**
 * Returns true until the node's lease expires. Check it again after every await that
 * precedes a side effect.
 */
export function isLeaseValid(lease: AgentLease, bootMs: number): boolean {
  return bootMs < lease.endsBootMs;
}
