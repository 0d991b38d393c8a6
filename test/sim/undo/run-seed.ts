// Runs one simulation of undone updates from a seed. A bad release is deployed up to five times, nightly backups run,
// and the user rolls the stack back with its data, all among faults. The old release must then run again (U6).
// At last the user restores the stack, and copies its data to a second one (U10).

import type { Actor } from "#api/server/context.ts";
import type { ApiDependencies } from "#api/server/dependencies.ts";
import { commitAfterBackups } from "#api/server/update-backups.ts";
import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import { dangersOf } from "#core/base/dangers.ts";
import { DavitError } from "#core/base/errors.ts";
import type { Command } from "#core/commands/base/command.ts";
import { requestDataRollback } from "#core/commands/stacks/data-rollback-request.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { guardDataRollbacks } from "#core/commands/stacks/guard-data-rollbacks.ts";
import { recordDeployments } from "#core/commands/stacks/record-deployment.ts";
import { requestRestore } from "#core/commands/stacks/restore-request.ts";
import { rollbackStack } from "#core/commands/stacks/rollback-stack.ts";
import { dataRollbackOf, isUnfinished } from "#core/facts/cluster/data-rollbacks.ts";
import { deploymentsOf } from "#core/facts/cluster/deployments.ts";
import type { StackEntry } from "#core/model/cluster/cluster-backup.ts";
import { parseStagingName } from "#core/model/volumes/staging-volume.ts";
import { BACKUP_FAULT_NAMES, BackedUpCluster } from "../backups/backed-up-cluster.ts";
import { sha256 } from "../backups/memory-blobs.ts";
import { Owner } from "../backups/owner.ts";
import { SimRepository } from "../backups/repository.ts";
import { writerOf } from "../backups/stack-data.ts";
import { ViolationRecorder } from "../checks/violation.ts";
import { SeededRandom } from "../kernel/seeded-random.ts";
import type { RunOptions, RunResult } from "../run-seed.ts";
import { DATA_FAULTS } from "../volumes/run-seed.ts";
import { CommandRunner } from "../workload/command-runner.ts";
import { FaultInjector, FAULTS } from "../workload/faults.ts";
import { UntrustedClients } from "../workload/untrusted-clients.ts";
import { Cluster } from "../world/cluster.ts";
import { FOLDER, JOB_NAME, type Release, Releases, STACK, STAGING } from "./releases.ts";
import { RestoreChecks } from "./restore-checks.ts";
import { StageFaults } from "./stage-faults.ts";
import { isOf, UndoChecks } from "./undo-checks.ts";

const UPDATES = 2;
/** The faults end at the latest this long after the first request for the rollback. */
const FAULT_PHASE_MS = 120_000;
const RECOVERY_DEADLINE_MS = 400_000;
/** A user at a terminal waits this long for a backup, and then goes on without one. */
const BACKUP_WAIT_MS = 90_000;
const NIGHTLY_RUN_MS = 40_000;
const STEP_MS = 1_000;
const DAY_MS = 86_400_000;

export function runUndoSeed(options: RunOptions): RunResult {
  const run = new UndoRun(options);
  run.deployFirstRelease();
  let count = 0;
  while (count < UPDATES && run.updateAndUndo()) count++;
  if (count === UPDATES && run.restore(STACK)) run.restore(STAGING);
  return run.result();
}

function asInApi(command: Command<unknown>): Command<unknown> {
  return recordDeployments(guardDataRollbacks(command));
}

class UndoRun {
  readonly #options: RunOptions;
  readonly #chance: SeededRandom;
  readonly #cluster: Cluster;
  readonly #findings: ViolationRecorder;
  readonly #repository = new SimRepository();
  readonly #world: BackedUpCluster;
  readonly #user: CommandRunner;
  readonly #owner: Owner;
  readonly #releases: Releases;
  readonly #checks: UndoChecks;
  readonly #restoreChecks: RestoreChecks;
  readonly #stageFaults: StageFaults;
  readonly #faultNames: readonly string[];
  /** Decides when the user repeats an undone release, or interferes with a rollback. */
  readonly #whims: SeededRandom;
  #good: Release;
  /** The first bad release that has followed the good one. */
  #bad: { readonly release: Release; readonly crashes: boolean } | undefined;

  constructor(options: RunOptions) {
    const { seed, nodes, faults, invariant, isTraced = false } = options;
    const chance = new SeededRandom(`undo ${seed}`);
    const size = nodes ?? chance.oneOf(2, 3, 3);
    const cluster = new Cluster({ seed: `undo ${seed}`, nodes: size, isTraced, hasOldAgents: false });
    const { simulation } = cluster;
    const findings = new ViolationRecorder(() => simulation.nowMs, invariant);
    const history = { findings, repository: this.#repository, log: { count: 0, writes: [] } };
    [this.#options, this.#chance, this.#cluster, this.#findings] = [options, chance, cluster, findings];
    this.#world = new BackedUpCluster(cluster, history);
    this.#user = new CommandRunner(cluster, findings);
    this.#owner = new Owner({ world: this.#world, user: this.#user, repository: this.#repository, shapes: [] });
    this.#releases = new Releases(chance.fork("releases"), simulation.programs);
    this.#whims = chance.fork("whims");
    this.#good = this.#releases.first;
    this.#checks = new UndoChecks(this.#world, history);
    this.#stageFaults = new StageFaults(this.#world, findings);
    this.#restoreChecks = new RestoreChecks(this.#world, history);
    simulation.observers.push(this.#checks, this.#restoreChecks);
    const part = chance.oneOf(0, 0, 0.05, 0.15);
    const names = [...FAULTS.map(({ name }) => name).filter((name) => DATA_FAULTS.test(name)), ...BACKUP_FAULT_NAMES];
    this.#faultNames = faults ?? names.filter(() => chance.happens(part));
  }

  /** Returns false after a violation. */
  #run(forMs: number): boolean {
    const hasViolation = (): boolean => {
      this.#stageFaults.poll();
      this.#checks.poll();
      this.#restoreChecks.poll();
      return this.#findings.first !== undefined;
    };
    if (!hasViolation()) this.#cluster.run(forMs, hasViolation);
    return !hasViolation();
  }

  /** Runs until `unmetCondition` names none, and returns the one that is left after `forMs`. */
  #runUntil(forMs: number, unmetCondition: () => string | undefined): string | undefined {
    const { simulation } = this.#cluster;
    const untilMs = simulation.nowMs + forMs;
    let unmet = unmetCondition();
    while (unmet !== undefined && simulation.nowMs < untilMs && this.#run(STEP_MS)) unmet = unmetCondition();
    return unmet;
  }

  #require(
    name: "U6 update" | "U6 undo" | "U10 backup" | "U10 restore",
    unmetCondition: () => string | undefined,
  ): boolean {
    const unmet = this.#runUntil(RECOVERY_DEADLINE_MS, unmetCondition);
    this.#findings.check(name, unmet === undefined, () => unmet ?? "");
    return unmet === undefined;
  }

  deployFirstRelease(): void {
    this.#cluster.start();
    this.#run(3_000);
    this.#deployGoodRelease();
    void this.#owner.backUp();
    this.#run(this.#chance.between(2_000, 15_000));
  }

  #deployGoodRelease(): boolean {
    this.#deploy(this.#good);
    return this.#require("U6 update", () => {
      const { outcome } = deploymentsOf(this.#cluster.state, STACK).at(-1) ?? {};
      return this.#differenceToGood() ?? (outcome === "succeeded" ? undefined : `the deployment is ${outcome}`);
    });
  }

  /** Returns true if the old release runs again. */
  updateAndUndo(): boolean {
    const { stormMs = FAULT_PHASE_MS } = this.#options;
    if (this.#chance.happens(0.3)) {
      [this.#good, this.#bad] = [this.#releases.next(this.#good, false), undefined];
      if (!this.#deployGoodRelease()) return false;
    }
    const earlierId = dataRollbackOf(this.#cluster.state, STACK)?.id;
    this.#checks.beginUpdate(this.#good);
    const endFaults = this.#beginFaults();
    this.#deployBadReleases();
    for (let nights = this.#chance.oneOf(0, 0, 3); nights > 0; nights--) this.#backUpAtNight();
    const isPossible = !this.#findings.exempts("U6 no usable backup", this.#checks.lacksBackup);
    this.#runUntil(isPossible ? stormMs : 5 * STEP_MS, () => this.#rollBack(earlierId));
    if (this.#findings.first !== undefined) return false;
    endFaults();
    const isBack =
      isPossible &&
      this.#require("U6 undo", () => this.#rollBack(earlierId) ?? this.#differenceToGood() ?? this.#leftover());
    this.#run(5 * STEP_MS);
    this.#checks.endUpdate();
    return isBack && this.#findings.first === undefined;
  }

  /** Gives the stack the data of the shop's newest backup, or of the one before. Returns false after a violation. */
  restore(stack: string): boolean {
    const { stormMs = FAULT_PHASE_MS } = this.#options;
    if (stack !== STACK) this.#deploy(this.#good, stack);
    if (!this.#require("U6 update", () => this.#differenceToGood(stack))) return false;
    const snapshots = this.#backUpShop();
    if (this.#chance.happens(0.3)) this.#backUpShop();
    if (!this.#run(this.#chance.between(1_000, 5_000))) return false;
    const earlierId = dataRollbackOf(this.#cluster.state, stack)?.id;
    const missing = (): string | undefined => this.#requestRestore(stack, snapshots[0], earlierId);
    this.#restoreChecks.begin(stack, snapshots);
    const endFaults = this.#beginFaults();
    this.#runUntil(stormMs, missing);
    endFaults();
    const isDone = this.#require("U10 restore", () => missing() ?? this.#differenceToGood() ?? this.#leftover());
    this.#run(5 * STEP_MS);
    this.#restoreChecks.end();
    return isDone && this.#findings.first === undefined;
  }

  /** Returns the snapshots of a new backup, which stays for two days. */
  #backUpShop(): readonly string[] {
    const entry = (): StackEntry | undefined =>
      clusterBackupOf(this.#cluster.state)?.stacks.find(({ stack }) => stack === STACK)?.entry;
    const earlier = entry()?.data[0]?.snapshot;
    this.#require("U10 backup", () => {
      if (clusterBackupOf(this.#cluster.state)?.run !== undefined) return "a run has not ended";
      if (entry()?.data[0]?.snapshot !== earlier) return undefined;
      void this.#owner.backUp();
      return "the shop has no new backup";
    });
    return entry()?.data.flatMap(({ snapshot }) => snapshot ?? []) ?? [];
  }

  /** Requests the restore unless one is running or done, and says what is still missing. */
  #requestRestore(stack: string, snapshot: string | undefined, earlierId: string | undefined): string | undefined {
    const rollback = dataRollbackOf(this.#cluster.state, stack);
    if (rollback !== undefined && isUnfinished(rollback)) return `the restore is still ${rollback.stage}`;
    if (rollback?.stage === "done" && rollback.id !== earlierId) return undefined;
    const request = { stack, from: STACK, snapshot, isAdmin: true, allowsStaying: false, worldOf: this.#user.worldOf };
    if (this.#repository.trouble === undefined)
      void this.#user.run(
        `restore ${stack}`,
        asInApi(requestRestore({ ...request, listing: this.#repository.list() })),
      );
    return `the restore is refused or fails: ${rollback?.failure ?? "see the user's last command"}`;
  }

  /** Returns the function that ends them. */
  #beginFaults(): () => void {
    const kinds = [...FAULTS, ...this.#world.faults].filter(({ name }) => this.#faultNames.includes(name));
    const faults = new FaultInjector(this.#cluster, kinds, new UntrustedClients(this.#findings, this.#cluster));
    faults.start();
    this.#stageFaults.share = this.#chance.oneOf(0.3, 0.6);
    return () => {
      this.#stageFaults.share = 0;
      faults.stop();
      this.#world.endFaults();
    };
  }

  /** The user either rolls back the code and deploys the same again, or tries a fix that crashes too. */
  #deployBadReleases(): void {
    const chance = this.#chance;
    const undone = this.#whims.happens(0.5) ? this.#bad : undefined;
    const crashes = undone?.crashes ?? chance.happens(0.5);
    const triesFixes = crashes && chance.happens(0.5);
    let bad = undone?.release ?? this.#releases.reshaped(this.#releases.next(this.#good, crashes));
    this.#bad = { release: bad, crashes };
    for (let left = chance.oneOf(1, 1, 3, 3, 5); left > 0; left--) {
      this.#deploy(bad);
      this.#run(chance.between(1_000, 20_000));
      if (triesFixes) bad = this.#releases.next(bad, true);
      else if (left > 1 || chance.happens(0.3)) {
        this.#rollBackCode();
        this.#run(chance.between(1_000, 15_000));
      }
    }
  }

  /** Repeats the request until it has an answer. A script agrees to go on when the backup has failed. */
  #deploy(release: Release, stack = STACK): void {
    const { simulation } = this.#cluster;
    const [isScript, skipsAtMs] = [this.#chance.happens(0.3), simulation.nowMs + BACKUP_WAIT_MS];
    const command = asInApi(deployStack(this.#releases.specOf(release, stack)));
    let [asked, unmet]: [unknown, string | undefined] = [undefined, "no coordinator answers"];
    let [requests, consent]: [number, readonly string[]] = [0, []];
    simulation.journal.write("user", `deploy ${[...release].map((entry) => entry.join(":")).join(" ")}`);
    this.#require("U6 update", () => {
      const { running } = this.#cluster;
      if (unmet === undefined || running === undefined || running === asked) return unmet;
      asked = running;
      const wish = simulation.nowMs < skipsAtMs ? "report" : "skip";
      const hasFollowedBackup = requests++ > 0 && !isScript;
      this.#commit(command, { backup: isScript ? undefined : wish, hasFollowedBackup, consent }).then(
        () => (unmet = undefined),
        (error: unknown) => {
          if (!(error instanceof DavitError)) this.#findings.report("broken", String(error));
          if (isScript) consent = [...consent, ...dangersOf(error).flatMap(({ id }) => id ?? [])];
          [asked, unmet] = [undefined, `the deployment is refused: ${String(error)}`];
        },
      );
      return unmet;
    });
  }

  /** Commits as the API does. Like that, the request stays with the coordinator process that has received it. */
  #commit(command: Command<unknown>, wish: Pick<Actor, "backup" | "hasFollowedBackup" | "consent">): Promise<unknown> {
    const { machine, running } = this.#cluster;
    const mutate = (guarded: Command<unknown>): Promise<unknown> => {
      if (machine.running !== running) return new Promise(() => {});
      // New code is known by the first digits of a hash, which the simulation's own hash leaves at 0.
      return machine.command((state, context) => guarded(state, { ...context, hash: sha256 }));
    };
    const encryptSecret = (name: string, data: Buffer) => ({ id: sha256(`${name} ${data.toString()}`) });
    const backend = { clusterBackups: this.#world.backend, mutate, encryptSecret };
    const dependencies = { backend } as unknown as ApiDependencies;
    return commitAfterBackups(dependencies, { id: "socket", name: "socket", scopes: [], ...wish }, command);
  }

  /** So much time passes that the run removes earlier snapshots. */
  #backUpAtNight(): void {
    const lastRunId = (): string | undefined => clusterBackupOf(this.#cluster.state)?.lastRun?.id;
    const earlierId = lastRunId();
    this.#repository.skippedMs += this.#chance.oneOf(0.3, 1, 3, 40) * DAY_MS;
    void this.#owner.backUp();
    this.#runUntil(NIGHTLY_RUN_MS, () => (lastRunId() === earlierId ? "the run has not ended" : undefined));
  }

  #rollBackCode(): void {
    void this.#user.run("rollback", asInApi(rollbackStack(STACK, true)), () => this.#checks.allowDeployment());
  }

  /** Requests the rollback unless one is running or done, and says what is still missing. */
  #rollBack(earlierId: string | undefined): string | undefined {
    const rollback = dataRollbackOf(this.#cluster.state, STACK);
    if (rollback !== undefined && isUnfinished(rollback)) {
      if (this.#whims.happens(0.02)) this.#rollBackCode();
      return `the rollback is still ${rollback.stage}`;
    }
    if (rollback?.stage === "done" && rollback.id !== earlierId) return undefined;
    const { worldOf } = this.#user;
    void this.#user.run(
      "undo",
      requestDataRollback({ stack: STACK, include: [FOLDER], allowsStaying: false, worldOf }),
    );
    return `the rollback is refused or fails: ${rollback?.failure ?? "see the user's last command"}`;
  }

  #differenceToGood(stack = STACK): string | undefined {
    const running = this.#cluster.nodes
      .flatMap(({ engine }) => engine.running)
      .filter((one) => writerOf(one).stack === stack);
    const other = running.find((container) => !isOf(this.#good, container));
    if (other !== undefined) return `${other.name} still runs`;
    const names = running.map((container) => writerOf(container).service);
    const missing = this.#good.keys().find((name) => name !== JOB_NAME && !names.includes(name));
    return missing && `${missing} does not run`;
  }

  #leftover(): string | undefined {
    const names = this.#cluster.nodes.flatMap((host) => [...this.#world.data.diskOf(host).entries.keys()]);
    const staging = names.find((name) => parseStagingName(name)?.kind === "incoming");
    return staging && `${staging} is left`;
  }

  result(): RunResult {
    const { simulation, nodes } = this.#cluster;
    return {
      seed: this.#options.seed,
      violation: this.#findings.result,
      uses: this.#findings.uses,
      hash: simulation.journal.hash,
      nodes: nodes.length,
      simulatedMs: simulation.nowMs,
      events: simulation.scheduler.count,
      faults: this.#faultNames,
      matrix: this.#user.accepted,
      leased: { handovers: 0, fences: 0, frozen: 0 },
      lines: simulation.journal.lines,
    };
  }
}
