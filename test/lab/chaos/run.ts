// Runs chaos on a cluster: deploys the services, starts the load, and causes the faults of one round after the other. After
// each round it waits until the cluster has healed, and looks for lost changes and rows.

import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { loadavg } from "node:os";
import { join } from "node:path";
import { deployFloatingAddress, floatingAddress } from "../address/floating-address.ts";
import { waitUntil } from "../harness/cluster.ts";
import { diskOf } from "../harness/host-disk.ts";
import { pushPostgres } from "../harness/images/postgres-image.ts";
import { pushOrigin } from "../harness/network/origin-image.ts";
import { MEMBERS, type PairCluster } from "../harness/pair-cluster.ts";
import { callApi } from "./api.ts";
import { Attempts, nowMs, pause } from "./attempts.ts";
import { Changes } from "./changes.ts";
import { FAULT_STEPS } from "./faults.ts";
import { Footprints } from "./footprints.ts";
import { findUnhealed, readRoles } from "./health.ts";
import { Ledger } from "./ledger.ts";
import { findingsOf, parseWriterLog, type RoundRecord, type RunRecord, seconds } from "./report.ts";
import { startRequests, startVisitor } from "./requests.ts";
import { assignHosts, describeFault, type Fault, type HostRoles, planRound } from "./schedule.ts";

/** The slowest repair is that of a second copy, which davit tries again within five minutes. */
const HEAL_TIMEOUT_MS = 420_000;
const HEAL_POLL_MS = 2_000;
const SETUP_TIMEOUT_MS = 600_000;
/** The time between the start of a deployment and the first fault of a round. */
const CALM_MS = 3_000;

export class ChaosRun {
  readonly #cluster: PairCluster;
  readonly #seed: string;
  readonly #folder: string;
  readonly #interrupt: AbortSignal;
  readonly #attempts = new Attempts((line) => appendFileSync(join(this.#folder, "lost-requests.txt"), `${line}\n`));
  readonly #changes: Changes;
  readonly #ledger: Ledger;
  readonly #footprints: Footprints;
  readonly #rounds: RoundRecord[] = [];
  readonly #labErrors: string[] = [];
  /** The hosts that get no requests, from their fault until the cluster has healed. */
  readonly #away = new Set<string>();
  #roles: HostRoles | undefined;

  /** `folder` gets the journals, footprints and lost requests. `interrupt` ends the faults and the run early. */
  constructor(cluster: PairCluster, seed: string, folder: string, interrupt: AbortSignal) {
    this.#cluster = cluster;
    this.#seed = seed;
    this.#folder = folder;
    this.#interrupt = interrupt;
    this.#changes = new Changes(cluster, (host) => this.#away.has(host));
    this.#ledger = new Ledger(this.#addressFor);
    this.#footprints = new Footprints(cluster, join(folder, "footprints.tsv"));
  }

  readonly #addressFor = (count: number): string => {
    const present = this.#cluster.nodes.filter((host) => !this.#away.has(host));
    return this.#cluster.lab.ip(present[count % present.length] ?? MEMBERS[0]);
  };

  async deploy(): Promise<void> {
    const { lab, coordinator } = this.#cluster;
    await pushOrigin(lab);
    const env = { REGISTRY: lab.registry, POSTGRES_IMAGE: await pushPostgres(lab) };
    await coordinator.must(["deploy", "-f", join(import.meta.dirname, "steady.yaml"), "--detach"], { env });
    const result = await this.#changes.deploy(0);
    if (result?.exitCode !== 0) throw new Error(`cannot deploy updated.yaml: ${result?.stderr}`);
    await deployFloatingAddress(this.#cluster);
    await waitUntil("the database answers", SETUP_TIMEOUT_MS, () =>
      this.#ledger.createTable().then(
        () => true,
        () => false,
      ),
    );
    const unhealed = await this.#waitUntilHealed();
    if (unhealed.length > 0) throw new Error(`the cluster is not healthy before any fault: ${unhealed.join("; ")}`);
  }

  /** Begins rounds until `durationMs` is over. A cluster that does not heal ends the run. */
  async run(durationMs: number): Promise<RunRecord> {
    const untilMs = nowMs() + durationMs;
    startRequests(this.#attempts, this.#addressFor);
    startVisitor(this.#attempts, floatingAddress(this.#cluster.lab));
    this.#ledger.start(this.#attempts);
    this.#changes.start(this.#attempts);
    this.#footprints.start(this.#attempts);
    let findings: readonly string[] = [];
    try {
      while (nowMs() < untilMs && !this.#interrupt.aborted && this.#roles !== undefined) {
        const round = await this.#runRound(this.#rounds.length, this.#roles);
        this.#rounds.push(round);
        const known = findings;
        findings = findingsOf(this.#record());
        const added = findings.filter((finding) => !known.includes(finding));
        for (const finding of added) log(`FOUND: ${finding}`);
        if (added.length > 0) await this.keepJournals(`round-${this.#rounds.length}`);
      }
    } finally {
      await this.#attempts.stop();
      this.#ledger.close();
    }
    await this.#footprints.sample();
    return this.#record();
  }

  async #runRound(index: number, roles: HostRoles): Promise<RoundRecord> {
    const planned = planRound(this.#seed, index);
    const faults = assignHosts(planned, roles);
    const startMs = nowMs();
    this.#changes.areDeploymentsPaused = false;
    await this.#changes.deploy(index);
    if (planned.movesDatabase) await this.#moveDatabase(roles, index);
    await pause(CALM_MS, this.#interrupt);
    const endMs = await this.#cause(faults, planned.durationMs, `round ${index + 1}`);
    this.#changes.areDeploymentsPaused = true;
    const unhealed = await this.#waitUntilHealed();
    if (unhealed.length > 0)
      return { faults, startMs, endMs, unhealed, ...(this.#interrupt.aborted && { isInterrupted: true }) };
    const healedMs = nowMs();
    this.#away.clear();
    const lost = [...this.#attempts.byName].flatMap(([name, list]) => {
      const count = list.filter((attempt) => attempt.startMs >= startMs && !attempt.isOk).length;
      return count === 0 ? [] : [`${name} ${count}`];
    });
    const load = `load average ${loadavg()[0]?.toFixed(1)}`;
    log(`  healed after ${seconds(healedMs - endMs)}; requests lost: ${lost.join(", ") || "none"}; ${load}`);
    return { faults, startMs, endMs, healedMs, unhealed };
  }

  async #moveDatabase({ hosts, database, primary }: HostRoles, index: number): Promise<void> {
    const others = hosts.filter((host) => host !== database);
    const node = others[index % others.length];
    await callApi(this.#cluster, primary, "POST", "volumes/steady_rows/move", { node }).then(
      () => log(`the database moves from ${database} to ${node}`),
      (error: unknown) => log(`the database does not move: ${String(error)}`),
    );
  }

  /** Returns the time at which the faults began to end. */
  async #cause(faults: readonly Fault[], durationMs: number, label: string): Promise<number> {
    const { lab } = this.#cluster;
    const begun: Fault[] = [];
    const noteError = (error: unknown): void => void this.#labErrors.push(`${label}: ${String(error)}`);
    try {
      for (const fault of faults) {
        await pause(fault.delayMs, this.#interrupt);
        const { begin, takesHostAway } = FAULT_STEPS[fault.kind];
        log(`${label}: ${describeFault(fault)}`);
        if (takesHostAway) this.#away.add(fault.host);
        begun.push(fault);
        await begin(lab, fault).catch(noteError);
      }
      await pause(durationMs, this.#interrupt);
      log(`  the faults end after ${seconds(durationMs)}`);
      return nowMs();
    } finally {
      await Promise.all(begun.map(async (fault) => await FAULT_STEPS[fault.kind].end?.(lab, fault).catch(noteError)));
    }
  }

  /** Returns what is still wrong at the time limit. Once all is well, it compares the acknowledged changes and rows. */
  async #waitUntilHealed(): Promise<readonly string[]> {
    const startMs = nowMs();
    this.#roles = undefined;
    for (let nextLogMs = startMs + 30_000; ; await pause(HEAL_POLL_MS, this.#interrupt)) {
      let unhealed = await findUnhealed(this.#cluster);
      if (unhealed.length === 0) unhealed = await this.#verify().catch((error: unknown) => [String(error)]);
      if (unhealed.length === 0 || nowMs() > startMs + HEAL_TIMEOUT_MS || this.#interrupt.aborted) return unhealed;
      if (nowMs() < nextLogMs) continue;
      log(`  still waiting: ${unhealed.join("; ")}`);
      nextLogMs = nowMs() + 30_000;
    }
  }

  async #verify(): Promise<readonly string[]> {
    await this.#ledger.verify();
    await this.#changes.verify(MEMBERS[0]);
    this.#roles = await readRoles(this.#cluster);
    return [];
  }

  #record(): RunRecord {
    const { lab, nodes } = this.#cluster;
    const changes = this.#changes;
    return {
      seed: this.#seed,
      hosts: nodes.length,
      rounds: this.#rounds,
      attempts: this.#attempts.byName,
      acknowledged: { changes: changes.writeCount, deployments: changes.deploymentCount, rows: this.#ledger.count },
      lostChanges: changes.lost,
      lostRows: [...this.#ledger.lost],
      labErrors: this.#labErrors,
      claims: changes.claims,
      footprints: this.#footprints.samples,
      writerLines: nodes.flatMap((host) => {
        const path = join(diskOf(lab, host), "containers", "one-writer.log");
        return existsSync(path) ? parseWriterLog(readFileSync(path, "utf8"), host) : [];
      }),
    };
  }

  /** Saves the journal of each host that is on, and what the API says. */
  async keepJournals(name: string): Promise<void> {
    const { lab, nodes } = this.#cluster;
    const folder = join(this.#folder, name);
    mkdirSync(folder, { recursive: true });
    for (const host of nodes) {
      const { stdout, stderr } = await lab.shell(host, "journalctl --no-pager -o short-iso-precise", 60_000);
      writeFileSync(join(folder, `${host}.log`), stdout + stderr);
    }
    for (const path of ["standby", "status", "nodes", "services", "tasks", "volumes"]) {
      const answer = await callApi(this.#cluster, MEMBERS[0], "GET", path).catch(String);
      writeFileSync(join(folder, `${path}.json`), JSON.stringify(answer, null, 2));
    }
    log(`the journals of the hosts are in ${folder}`);
  }
}

/** Prints the time as the hosts' journals do. */
export function log(text: string): void {
  console.log(`${new Date().toISOString().slice(11, 19)} ${text}`);
}
