// Starts a cluster whose coordinator has a standby. Both run as services on lab hosts that are also nodes: the primary on
// n1, the standby on n2. Tests reach either member through its owner's socket, or over TCP with a token.

import { join } from "node:path";
import type { TokenCreated } from "#contract/access/access.ts";
import type { StandbyView } from "#contract/cluster/standby.ts";
import { AGENT_BINARY, INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { BINARY, cleanLab, type Cluster, CoordinatorProcess, joinNodes, waitUntil } from "./cluster.ts";
import type { Lab } from "./lab.ts";

export const MEMBERS = ["n1", "n2"] as const;
const API_PORT = 7373;
/** A member that hangs accepts connections, but never answers. */
const VIEW_TIMEOUT_MS = 2_000;
const SETTLE_MS = 180_000;

/** The service davit.service on a lab host. The command line runs on this machine, and uses that host's socket. */
export class InstalledCoordinator extends CoordinatorProcess {
  readonly #lab: Lab;
  readonly #hosts: readonly string[];

  /** Uses the first of these hosts that is on. */
  constructor(lab: Lab, hosts: readonly string[], binary = BINARY) {
    super(INSTALLED_DATA_DIR, [], binary);
    this.#lab = lab;
    this.#hosts = hosts;
  }

  get host(): string {
    return this.#hosts.find((host) => this.#lab.isOn(host)) ?? this.#hosts[0] ?? "";
  }

  override get socketPath(): string {
    return join(this.#lab.rootOf(this.host), this.dataDir, "davit.sock");
  }

  override async start(): Promise<void> {
    await this.#lab.on(this.host, "systemctl start davit");
  }

  override async stop(): Promise<void> {
    await this.#lab.on(this.host, "systemctl stop davit");
  }

  /** systemd starts the coordinator again a second later. */
  override async kill(): Promise<void> {
    await this.#lab.on(this.host, "systemctl kill --signal=KILL davit");
  }

  /** Returns what this member says about the pair, or undefined if it is off or does not answer. */
  async view(): Promise<StandbyView | undefined> {
    try {
      const signal = AbortSignal.timeout(VIEW_TIMEOUT_MS);
      const response = await fetch("http://davit/v1/standby", { unix: this.socketPath, signal, keepalive: false });
      return response.ok ? ((await response.json()) as StandbyView) : undefined;
    } catch {
      return undefined;
    }
  }

  async journal(lines = 200): Promise<string> {
    return (await this.#lab.shell(this.host, `journalctl -u davit -n ${lines} -o cat --no-pager`)).stdout;
  }
}

export type PairCluster = Cluster & {
  /** Goes through the first member whose host is on, whatever its role. */
  readonly coordinator: InstalledCoordinator;
  /** An admin's token for `urlOf`. */
  readonly token: string;
  readonly member: (host: string, binary?: string) => InstalledCoordinator;
  readonly urlOf: (host: string) => string;
  /** Waits until a member's view passes the check. On a timeout the error has both members' views and logs. */
  readonly until: (what: string, check: (view: StandbyView) => boolean, hosts?: readonly string[]) => Promise<Roles>;
  /** Waits until the cluster is protected, or paired if it has two nodes, and all nodes are connected. */
  readonly untilSettled: () => Promise<Roles>;
};

export type Roles = StandbyView & { readonly primary: string; readonly standby: string };

export type PairClusterInput = {
  readonly lab: Lab;
  readonly nodes: number;
  /** With false, n1 has the only coordinator, and the test adds the standby. */
  readonly withStandby?: boolean;
  /** Gives each host a disk of its own with this size, such as "2G", which a test can fill or freeze. */
  readonly disk?: string;
};

/** First destroys anything that an earlier test left in the lab. */
export async function startPairCluster({
  lab,
  nodes,
  withStandby = true,
  disk,
}: PairClusterInput): Promise<PairCluster> {
  await cleanLab(lab);
  const names = Array.from({ length: nodes }, (_, at) => `n${at + 1}`);
  await lab.up(disk === undefined ? nodes : 0, "ready");
  if (disk !== undefined) for (const name of names) await lab.add(name, "ready", { disk });
  for (const name of names) await lab.copy(BINARY, name, AGENT_BINARY);
  await lab.registryUp();
  await lab.on("n1", `${AGENT_BINARY} install --listen 0.0.0.0:${API_PORT}`);
  const first = new InstalledCoordinator(lab, ["n1"]);
  await joinNodes(lab, first, names);
  const { token } = await first.json<TokenCreated>(["token", "create", "lab", "--role", "admin"]);
  if (withStandby) await first.must(["standby", "add", "n2"], { timeoutMs: SETTLE_MS });
  return pairClusterOf(lab, names, token);
}

/** Describes a cluster that is running already. */
export function pairClusterOf(lab: Lab, nodes: readonly string[], token: string): PairCluster {
  const member = (host: string, binary?: string): InstalledCoordinator => new InstalledCoordinator(lab, [host], binary);
  const until: PairCluster["until"] = async (what, check, hosts = MEMBERS) => {
    let views: readonly (StandbyView | undefined)[] = [];
    const find = (): StandbyView | undefined => views.find((view) => view !== undefined && check(view));
    await waitUntil(what, SETTLE_MS, async () => {
      views = await Promise.all(hosts.map((host) => member(host).view()));
      return find() !== undefined;
    }).catch(async (cause: unknown) => {
      const logs = await Promise.all(MEMBERS.map(async (host) => `--- ${host}\n${await member(host).journal(40)}`));
      throw new Error([String(cause), JSON.stringify(views), ...logs].join("\n"), { cause });
    });
    return find() as Roles;
  };
  const isSettled = ({ state, isPaired }: StandbyView): boolean =>
    state === "protected" || (nodes.length === 2 && state === "unprotected" && isPaired);
  return {
    lab,
    nodes,
    token,
    member,
    until,
    coordinator: new InstalledCoordinator(lab, MEMBERS),
    urlOf: (host) => `http://${lab.ip(host)}:${API_PORT}`,
    untilSettled: async () => {
      // Each member is asked, so that both answer when this returns.
      for (const host of MEMBERS) await until(`${host} says that the pair is complete`, isSettled, [host]);
      await member("n1").untilConnected();
      return await until("the pair is complete", isSettled);
    },
    down: async () => {
      await lab.down();
    },
  };
}
