// Runs DNS for the node's containers: builds the DNS zone from the network configuration, listens on the bridge's
// address, and writes each task's resolv.conf. That file is created before the container, and later updated in place,
// because a bind mount keeps referring to the original file.

import { mkdir, open, readdir, rm } from "node:fs/promises";
import { deepEqual } from "#core/base/canonical.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { MeshRoutes } from "#core/model/network/routes.ts";
import { gatewayOf } from "#core/model/network/subnets.ts";
import { writeSynced } from "#disk/replace-file.ts";
import type { Clock, Timer } from "#ports/clock.ts";
import type { Log } from "#ports/log.ts";
import type { NetworkController, NetworkView } from "#ports/node-network.ts";
import { readIfExists } from "../../os/disk.ts";
import { type RunHostCommand, runOrThrow } from "../../os/run-command.ts";
import { CheckSchedule } from "../base/check-schedule.ts";
import { Forwarder } from "./forwarder.ts";
import { type ResolverState, listen, type NameServer } from "./name-server.ts";
import { hasManagedResolvConf, renderResolvConf } from "./resolv-conf.ts";
import { Responder } from "./respond.ts";
import { Zone, type ZoneView } from "./zone.ts";

const DNS_PORT = 53;
/**
 * The port used if another program on the host has bound port 53 on all addresses. DNS packets are then redirected to
 * this fallback port.
 */
export const DNS_FALLBACK_PORT = 7353;
const DNS_REDIRECT_TABLE = "davit_names";
/** Delay between attempts to bind. The bridge and its address do not exist until the node's first task starts. */
const ADDRESS_RETRY_MS = 100;
/** Minimum interval between checks of unchanged files. While tasks start, each pass would otherwise read all of them. */
const FILES_CHECK_INTERVAL_MS = 25_000;

export type DnsControllerDeps = {
  readonly run: RunHostCommand;
  readonly clock: Clock;
  readonly log: Log;
  /** The directory for the tasks' resolv.conf files, inside the agent's state directory. */
  readonly directory: string;
  /** Path of the host's resolv.conf. */
  readonly hostResolvConf: string;
};

export class DnsController implements NetworkController {
  readonly name = "resolver";
  readonly #deps: DnsControllerDeps;
  readonly #forwarder: Forwarder;
  #state: ResolverState | undefined;
  #gateways: ReadonlySet<string> = new Set();
  #listener: { readonly address: string; readonly port: number; readonly server: NameServer } | undefined;
  #retryTimer: Timer | undefined;
  #hasTasks = false;
  #rotation = 0;
  /** The content of the resolv.conf files by path, or undefined if the last write failed. */
  #writtenFiles: Readonly<Record<string, string>> | undefined;
  readonly #fileChecks = new CheckSchedule(FILES_CHECK_INTERVAL_MS);

  constructor(deps: DnsControllerDeps) {
    this.#deps = deps;
    this.#forwarder = new Forwarder(deps.clock, deps.hostResolvConf, () => this.#gateways);
  }

  async apply(view: ZoneView & Pick<NetworkView, "tasks">): Promise<void> {
    const servers = new Map(view.tasks.flatMap(customDnsEntries));
    this.#gateways = new Set(view.mesh.nodes.map(({ subnet }) => gatewayOf(subnet)));
    const zone = new Zone(view, (items) => this.#rotate(items));
    this.#state = {
      zone,
      responder: new Responder(zone),
      customDnsServersOf: (address) => servers.get(address),
      withOwnSearch: new Set(view.tasks.filter(hasOwnSearch).map(({ address }) => address)),
    };
    this.#hasTasks = view.tasks.length > 0;
    await this.#writeFiles(view.tasks, view.mesh, view.node.nodeId);
    await this.#ensureListening(gatewayOf(view.node.subnet));
  }

  async remove(): Promise<void> {
    this.#retryTimer?.cancel();
    this.#listener?.server.close();
    this.#listener = undefined;
    this.#writtenFiles = undefined;
    await this.#deps.run(["nft", "delete", "table", "ip", DNS_REDIRECT_TABLE]);
    await rm(this.#deps.directory, { recursive: true, force: true });
  }

  /** Rotates the list, so that successive answers start with different items (round robin). */
  #rotate<Item>(items: readonly Item[]): readonly Item[] {
    if (items.length < 2) return items;
    const start = this.#rotation++ % items.length;
    return [...items.slice(start), ...items.slice(0, start)];
  }

  async #ensureListening(address: string): Promise<void> {
    if (this.#listener?.address === address) {
      if (this.#listener.port === DNS_FALLBACK_PORT) await this.#ensureRedirect(address);
      return;
    }
    this.#listener?.server.close();
    this.#listener = undefined;
    this.#retryTimer?.cancel();
    try {
      await this.#listenOn(address, DNS_PORT);
      await this.#deps.run(["nft", "delete", "table", "ip", DNS_REDIRECT_TABLE]);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === "EADDRNOTAVAIL") this.#scheduleRetry(address);
      else if (code === "EADDRINUSE") await this.#listenOnFallbackPort(address);
      else throw listenError(address, error);
    }
  }

  async #listenOn(address: string, port: number): Promise<void> {
    const getState = (): ResolverState => this.#state as ResolverState;
    const server = await listen(address, port, getState, this.#forwarder, this.#deps.clock);
    this.#listener = { address, port, server };
    this.#deps.log.info("the DNS server is listening", { address, port });
  }

  /**
   * Retries while the bridge's address is missing; until it exists, no container can send queries. A node without tasks
   * does not retry, because the bridge is created with the first task.
   */
  #scheduleRetry(address: string): void {
    if (!this.#hasTasks) return;
    this.#retryTimer = this.#deps.clock.after(ADDRESS_RETRY_MS, () => {
      this.#ensureListening(address).catch((error: unknown) =>
        this.#deps.log.error("cannot start the DNS server", { address, reason: reasonOf(error) }),
      );
    });
  }

  async #listenOnFallbackPort(address: string): Promise<void> {
    try {
      await this.#listenOn(address, DNS_FALLBACK_PORT);
    } catch (error) {
      throw listenError(address, error);
    }
    await this.#ensureRedirect(address);
    this.#deps.log.warn(
      "another program on this host uses port 53 on all addresses: DNS queries are redirected to another port",
      {
        address,
        port: DNS_FALLBACK_PORT,
      },
    );
  }

  async #ensureRedirect(address: string): Promise<void> {
    const { run } = this.#deps;
    if ((await run(["nft", "list", "chain", "ip", DNS_REDIRECT_TABLE, "lead_names"])).exitCode === 0) return;
    await runOrThrow(run, "redirect DNS queries to another port", ["nft", "-f", "-"], {
      stdin: renderDnsRedirect(address),
    });
  }

  async #writeFiles(tasks: readonly TaskAssignment[], mesh: MeshRoutes, nodeId: string): Promise<void> {
    const { directory, clock } = this.#deps;
    const managedTasks = tasks.filter((task) => hasManagedResolvConf(task));
    const files = Object.fromEntries(
      managedTasks.map((task) => [resolvConfPath(directory, task), renderResolvConf(task, mesh, nodeId)]),
    );
    if (deepEqual(files, this.#writtenFiles) && this.#fileChecks.isRecent(clock.bootMs())) return;
    this.#writtenFiles = undefined;
    await mkdir(directory, { recursive: true, mode: 0o755 });
    // Write in parallel: each new file is synced to disk, and no container starts before all are written.
    await Promise.all(Object.entries(files).map(([path, text]) => writeInPlace(path, text)));
    const taskIds = new Set<string>(managedTasks.map(({ taskId }) => taskId));
    for (const name of await readdir(directory))
      if (!taskIds.has(name)) await rm(`${directory}/${name}`, { force: true });
    this.#writtenFiles = files;
    this.#fileChecks.record(clock.bootMs(), undefined);
  }
}

/** Returns the path of the file that is mounted as /etc/resolv.conf in a task's container. */
export function resolvConfPath(directory: string, task: Pick<TaskAssignment, "taskId">): string {
  return `${directory}/${task.taskId}`;
}

/**
 * Returns input for `nft -f`. It redirects DNS queries: port 53 on the bridge's address goes to the fallback port.
 * The chain keeps the name `lead_names`, because earlier agents have created it under that name.
 */
export function renderDnsRedirect(address: string): string {
  return `table ip ${DNS_REDIRECT_TABLE}
delete table ip ${DNS_REDIRECT_TABLE}
table ip ${DNS_REDIRECT_TABLE} {
  chain lead_names {
    type nat hook prerouting priority dstnat - 10; policy accept;
    ip daddr ${address} meta l4proto { tcp, udp } th dport ${DNS_PORT} dnat to ${address}:${DNS_FALLBACK_PORT}
  }
}
`;
}

function customDnsEntries(task: TaskAssignment): readonly (readonly [string, readonly string[]])[] {
  const { dns = [] } = task.container.runtime;
  return dns.length === 0 ? [] : [[task.address, dns]];
}

function hasOwnSearch({ container }: TaskAssignment): boolean {
  return (container.runtime.dnsSearch ?? []).length > 0;
}

function listenError(address: string, cause: unknown): DavitError {
  return new DavitError("unavailable", `cannot answer DNS queries at ${address}: ${reasonOf(cause)}`, {
    hint: `see which program listens there (\`ss -lnup 'sport = :${DNS_PORT}'\`)`,
    cause,
  });
}

/** Overwrites a file without replacing its inode. A container's bind mount refers to the inode, not to the path. */
async function writeInPlace(path: string, text: string): Promise<void> {
  const currentText = await readIfExists(path);
  if (currentText === text) return;
  // The agent's umask restricts the mode at creation, but programs of any user must be able to read the file.
  if (currentText === undefined) return await writeSynced(path, text, { mode: 0o644 });
  const file = await open(path, "r+");
  try {
    await file.write(text, 0);
    await file.truncate(Buffer.byteLength(text));
    await file.sync();
  } finally {
    await file.close();
  }
}
