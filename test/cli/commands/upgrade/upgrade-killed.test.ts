// Kills the command, the coordinator or an agent before and after each step of davit upgrade and upgrade --back. A
// second run must finish the job in every case.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { PREVIOUS_RELEASE } from "#core/model/features.ts";
import type { World } from "#core/model/world.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import type { ExecOptions, ExecResult } from "#ports/host-shell.ts";
import { serve, type Serving } from "#test/api/serving.ts";
import { CoordinatorMachine, hash, NEW_BINARY } from "../../coordinator-machine.ts";
import { Harness } from "../../harness.ts";

const folder = mkdtempSync(join(tmpdir(), "davit-killed-"));
afterAll(() => rmSync(folder, { recursive: true, force: true }));
const NEW_FILE = join(folder, "davit");
writeFileSync(NEW_FILE, NEW_BINARY);

const [OLD, NEW] = [PREVIOUS_RELEASE.protocol, PROTOCOL_VERSION];
const NODES = ["n1", "n2"];
/** How long systemd and the nodes take to recover after a kill. */
const DOWN_MS = 1_500;
const SILENT_MS = 4_000;

type Victim = "the command" | "the coordinator" | "an agent";

/**
 * A fake cluster that runs the upgrade command and injects one kill. Protocol numbers serve as versions.
 */
class Cluster {
  readonly machine = new CoordinatorMachine();
  readonly agents = new Map<string, number>(NODES.map((name) => [name, OLD]));
  /** The number of kill points passed in the current run. There is one before and one after each step. */
  killPoints = 0;
  killAt = Infinity;
  readonly #victim: Victim;
  readonly #serving: Serving;
  /** Returns the backend's world without this test's overrides. */
  readonly #worldOf: () => World;
  #isCommandDead = false;
  #nowMs: number;
  #downUntilMs = 0;
  #silentUntilMs = 0;

  constructor(victim: Victim, serving: Serving, worldOf: () => World) {
    this.#worldOf = worldOf;
    this.#victim = victim;
    this.#serving = serving;
    // Starts later than any cached response about an earlier cluster.
    this.#nowMs = serving.backend.nowMs() + 1_000;
  }

  /** Runs the command once and returns its exit code and standard error. */
  async run(...words: string[]): Promise<{ readonly exitCode: number; readonly said: string }> {
    const { backend, client } = this.#serving;
    const { exec } = this.machine.host.shell;
    const shell = {
      target: "root@c1",
      exec: (argv: readonly string[], options?: ExecOptions): Promise<ExecResult> =>
        this.#runStep(() => exec(argv, options), false),
    };
    const cli = new Harness({
      client,
      coordinatorHost: { ...this.machine.host, shell },
      env: { HOME: folder, SSH_AUTH_SOCK: "/run/ssh-agent" },
    });
    cli.nowMs = this.#nowMs;
    this.killPoints = 0;
    this.#isCommandDead = false;
    backend.nowMs = () => cli.nowMs;
    backend.world = () => {
      this.#nowMs = cli.nowMs;
      if (this.#isCommandDead || this.#nowMs < this.#downUntilMs) throw new DavitError("unavailable", "nobody answers");
      for (const { id, name } of backend.model.state.node.values()) {
        backend.model.presence.set(id, this.#nowMs < this.#silentUntilMs ? "silent" : "ready");
        const { nodeStatus } = backend.model.state;
        const status = nodeStatus.get(id) ?? expect.fail("no status");
        nodeStatus.set(id, { ...status, protocol: this.agents.get(name) ?? OLD });
      }
      return this.#worldOf();
    };
    backend.upgradeNode = (id, { previous = false }) =>
      this.#runStep(
        async () => void this.agents.set(backend.model.state.node.get(id)?.name ?? "", previous ? OLD : NEW),
        true,
      );
    const exitCode = await cli.run("upgrade", "--binary", NEW_FILE, "--yes", ...words);
    this.#nowMs = cli.nowMs;
    return { exitCode, said: cli.stderr };
  }

  async #runStep<Result>(act: () => Promise<Result>, isOfAgent: boolean): Promise<Result> {
    this.#passKillPoint(isOfAgent);
    const result = await act();
    this.#passKillPoint(isOfAgent);
    return result;
  }

  /** Passes a kill point. If the kill happens here, a step that depends on the killed process fails. */
  #passKillPoint(isOfAgent: boolean): void {
    this.killPoints += 1;
    if (this.killPoints === this.killAt) {
      if (this.#victim === "the command") this.#isCommandDead = true;
      else {
        this.#silentUntilMs = this.#nowMs + SILENT_MS;
        if (this.#victim === "the coordinator") {
          this.#downUntilMs = this.#nowMs + DOWN_MS;
          this.machine.running = this.machine.installed;
        }
        if (isOfAgent) throw new DavitError("unavailable", `${this.#victim} was killed`);
      }
    }
    if (this.#isCommandDead) throw new DavitError("unavailable", "the command was killed");
  }
}

const DIRECTIONS = [
  { words: [], from: "old", to: hash(NEW_BINARY), protocols: [NEW, NEW] },
  { words: ["--back"], from: "new", to: hash("old"), protocols: [OLD, OLD] },
] as const;

test.each(["the command", "the coordinator", "an agent"] as const)(
  "an upgrade or its rollback finishes on the second run when %s is killed at any point",
  async (victim) => {
    const serving = await serve();
    for (const name of NODES) serving.backend.model.node(name);
    const worldOf = serving.backend.world.bind(serving.backend);
    for (const { words, from, to, protocols } of DIRECTIONS) {
      const begin = (): Cluster => {
        const cluster = new Cluster(victim, serving, worldOf);
        if (from === "new") {
          for (const name of NODES) cluster.agents.set(name, NEW);
          Object.assign(cluster.machine, {
            installed: hash(NEW_BINARY),
            running: hash(NEW_BINARY),
            previous: hash("old"),
          });
        }
        return cluster;
      };
      const whole = begin();
      expect(await whole.run(...words)).toMatchObject({ exitCode: 0 });
      for (let at = 1; at <= whole.killPoints; at++) {
        const cluster = begin();
        cluster.killAt = at;
        const first = await cluster.run(...words);
        cluster.killAt = Infinity;
        const second = first.exitCode === 0 ? first : await cluster.run(...words);
        const state = [cluster.machine.running, ...cluster.agents.values()];
        expect([second.exitCode, ...state], `killed at ${at}: ${first.said}\n${second.said}`).toEqual([
          0,
          to,
          ...protocols,
        ]);
      }
    }
  },
);
