// Chooses the addresses for the tasks of one node. The addresses of its subnet are assigned in rotation, so that each is
// reused as late as possible. Most nodes have plenty of room and get no task in a plan, so the table of their addresses
// is built only on demand. Pure.

import { parseCidr, renderAddress } from "../base/ip-address.ts";
import { nodesWithOutdatedRoutes } from "../facts/nodes/nodes.ts";
import type { Node, Task } from "../model/records.ts";
import type { World } from "../model/world.ts";

/**
 * The range of host numbers for task addresses. Lower numbers belong to the bridge and the node's own services; higher
 * ones are spare.
 */
const FIRST_HOST_NUMBER = 10;
const LAST_HOST_NUMBER = 250;
const ADDRESS_COUNT = LAST_HOST_NUMBER - FIRST_HOST_NUMBER + 1;

/**
 * Both tasks and quarantine records reserve an address. A quarantine record blocks the address of a former task while
 * nodes may still route to it. `lastAssignedAtMs` is the creation time of the newest task that has had the address.
 */
type AddressUsage = { reservationCount: number; lastAssignedAtMs: number };

type AddressTable = { readonly byAddress: ReadonlyMap<string, AddressUsage>; readonly reservedCount: number };

export class NodeAddresses {
  readonly #node: Node;
  readonly #reservesAddress: (task: Task) => boolean;
  readonly #tasks: Task[] = [];
  /** Maps each quarantined address to the first generation (version) of the routes that no longer contains it. */
  readonly #quarantined = new Map<string, number>();
  /** The addresses that count as free during a call of `without`. */
  readonly #ignored: string[] = [];
  #table: AddressTable | undefined;

  constructor(node: Node, reservesAddress: (task: Task) => boolean) {
    this.#node = node;
    this.#reservesAddress = reservesAddress;
  }

  get quarantinedCount(): number {
    return this.#quarantined.size;
  }

  /** No more addresses than this are reserved. */
  get maxReservedCount(): number {
    return this.#tasks.length + this.#quarantined.size;
  }

  /** Records the address of a task, even of one that has ended, so that the address is not reused too soon. */
  addTask(task: Task): void {
    this.#tasks.push(task);
    this.#table = undefined;
  }

  /** Reserves an address that has no task, because some node may still route to it. */
  addQuarantined(address: string, generation: number): void {
    this.#quarantined.set(address, generation);
    this.#table = undefined;
  }

  /** Calls `query` while the task's address is not counted. `next` still avoids that address. */
  without<Result>({ address }: Task, query: () => Result): Result {
    if (address === undefined) return query();
    this.#ignored.push(address);
    try {
      return query();
    } finally {
      this.#ignored.pop();
    }
  }

  /** Counts the addresses of the tasks that match. */
  count(matches: (task: Task) => boolean): number {
    const addresses = this.#tasks.filter(matches).flatMap(({ address }) => address ?? []);
    return new Set(addresses).difference(new Set(this.#ignored)).size;
  }

  hasFree(world: World): boolean {
    return (
      this.maxReservedCount < ADDRESS_COUNT ||
      this.#currentTable().reservedCount - this.#ignored.length < ADDRESS_COUNT ||
      this.#oldestQuarantined(world) !== undefined
    );
  }

  /**
   * Returns the next address for a task: one that was never used, or else the least recently used free one. Returns
   * undefined if all are in use.
   */
  next(world: World): string | undefined {
    const { base } = parseCidr(this.#node.subnet);
    const unused = this.#firstNeverUsed(base);
    if (unused !== undefined) return unused;
    const { byAddress } = this.#currentTable();
    let oldest: { readonly address: string; readonly lastAssignedAtMs: number } | undefined;
    for (let host = FIRST_HOST_NUMBER; host <= LAST_HOST_NUMBER; host++) {
      const address = renderAddress(base + host);
      const usage = byAddress.get(address);
      if (usage?.reservationCount === 0 && (oldest === undefined || usage.lastAssignedAtMs < oldest.lastAssignedAtMs))
        oldest = { address, lastAssignedAtMs: usage.lastAssignedAtMs };
    }
    return oldest?.address ?? this.#oldestQuarantined(world);
  }

  /** This is the usual case, and needs no table. */
  #firstNeverUsed(base: number): string | undefined {
    const used = new Set(this.#tasks.map(({ address }) => address));
    for (let host = FIRST_HOST_NUMBER; host <= LAST_HOST_NUMBER; host++) {
      const address = renderAddress(base + host);
      if (!used.has(address) && !this.#quarantined.has(address)) return address;
    }
    return undefined;
  }

  /**
   * Returns the oldest quarantined address as a last resort, but only if all nodes that may still route to it are lost
   * or are edge nodes of another site. Without this exception, a node that is down for days would block placements on
   * other nodes. A lost node gets new routes as soon as it returns.
   */
  #oldestQuarantined(world: World): string | undefined {
    const { byAddress } = this.#currentTable();
    // The quarantine record itself is one reservation. A second one belongs to a task.
    const unused = [...this.#quarantined].filter(([address]) => (byAddress.get(address)?.reservationCount ?? 0) < 2);
    const [oldest] = unused.sort(([a, generationA], [b, generationB]) => generationA - generationB || (a < b ? -1 : 1));
    if (oldest === undefined) return undefined;
    const [address, generation] = oldest;
    return nodesWithOutdatedRoutes(world, generation, [{ nodeId: this.#node.id }]).length === 0 ? address : undefined;
  }

  #currentTable(): AddressTable {
    return (this.#table ??= this.#buildTable());
  }

  #buildTable(): AddressTable {
    const byAddress = new Map<string, AddressUsage>();
    for (const address of this.#quarantined.keys())
      byAddress.set(address, { reservationCount: 1, lastAssignedAtMs: 0 });
    for (const task of this.#tasks) {
      if (task.address === undefined) continue;
      const usage = byAddress.get(task.address) ?? { reservationCount: 0, lastAssignedAtMs: 0 };
      if (this.#reservesAddress(task)) usage.reservationCount += 1;
      usage.lastAssignedAtMs = Math.max(usage.lastAssignedAtMs, task.createdAtMs);
      byAddress.set(task.address, usage);
    }
    const reserved = [...byAddress.values()].filter(({ reservationCount }) => reservationCount > 0);
    return { byAddress, reservedCount: reserved.length };
  }
}
