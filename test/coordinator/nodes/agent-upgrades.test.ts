// Tests the upgrade of one agent through the agent itself. If the coordinator or the agent is killed, the next attempt
// must finish the upgrade.

import { createHash } from "node:crypto";
import { gunzipSync, gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { AgentUpgrades } from "#coordinator/nodes/agent-upgrades.ts";
import { DavitError } from "#core/base/errors.ts";
import type { ExecOptions, ExecResult } from "#ports/host-shell.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { authorizedKeysLine } from "#ssh/install/access.ts";
import { TOOL_PROGRAMS } from "#ssh/preflight/network-plan.ts";
import { PREFLIGHT_SCRIPT } from "#ssh/preflight/preflight-script.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { WorldModel } from "#test/fakes/world-model.ts";
import { preflightOutput } from "#test/ssh/host-facts.ts";

const hash = (content: string | Uint8Array): string => createHash("sha256").update(content).digest("hex");
const [OLD, NEW] = [hash("old"), hash("new")];
const KEY = "ssh-ed25519 AAAA cluster";
/** The time from an agent's start until its network configuration is applied. */
const SETTLES_MS = 2_000;

/** A fake clock that advances whenever a caller sleeps. */
class AutoAdvancingClock extends FakeClock {
  override sleep(delayMs: number): Promise<void> {
    return this.advance(delayMs);
  }
}

type Victim = "the coordinator" | "the agent";

/** A fake host with its files and its running agent. The host is reachable only through that agent. */
class NodeHost {
  readonly clock = new AutoAdvancingClock();
  installed = OLD;
  running = OLD;
  readonly files = new Map<string, string>();
  /** Whether the agent's binary or one of its files changed after the agent started. */
  #isStale = false;
  #sessions = 1;
  #settledAtMs = 0;
  /** The number of kill points passed so far. There is one before and one after each command. */
  killPoints = 0;
  killAt = Infinity;
  readonly #victim: Victim;

  constructor(victim: Victim) {
    this.#victim = victim;
  }

  get contact() {
    return { sessionCount: this.#sessions, isReadyWithRoutes: this.clock.bootMs() >= this.#settledAtMs };
  }

  #restart(): void {
    this.running = this.installed;
    this.#isStale = false;
    this.#sessions += 1;
    this.#settledAtMs = this.clock.bootMs() + SETTLES_MS;
  }

  async exec(argv: readonly string[], { stdin = "" }: ExecOptions = {}): Promise<ExecResult> {
    this.#passKillPoint();
    const stdout = this.#run(argv, stdin);
    this.#passKillPoint();
    return { exitCode: 0, stdout, stderr: "" };
  }

  #passKillPoint(): void {
    this.killPoints += 1;
    if (this.killPoints !== this.killAt) return;
    // systemd restarts the agent.
    if (this.#victim === "the agent") this.#restart();
    throw new DavitError("unavailable", `${this.#victim} was killed`);
  }

  #run(argv: readonly string[], stdin: string | Uint8Array): string {
    if (argv.includes(PREFLIGHT_SCRIPT)) return this.#facts();
    if (argv.includes("davit-upload")) {
      this.installed = hash(gunzipSync(Buffer.from(stdin)));
      this.#isStale = true;
      return "";
    }
    if (argv.includes("davit-start")) {
      this.#restart();
      return "";
    }
    if (argv[0] === "sha256sum") return `${this.installed}  ${argv[1] ?? ""}\n`;
    return this.#write(stdin.toString());
  }

  #write(input: string): string {
    const changed = input
      .trim()
      .split("\n")
      .map((line) => line.split(" "))
      .filter(([path = "", , text = ""]) => this.files.get(path) !== text);
    for (const [path = "", , text = ""] of changed) this.files.set(path, text);
    this.#isStale ||= changed.length > 0;
    return changed.map(([path]) => `changed ${path}\n`).join("");
  }

  #facts(): string {
    return preflightOutput({
      docker: "/usr/sbin/dockerd\nserver 20.10.24 1.41\nactive",
      tools: TOOL_PROGRAMS.join("\n"),
      user: "davit",
      keys: authorizedKeysLine(KEY),
      node: "{}",
      "unit-active": "active",
      "unit-stale": this.#isStale ? "davit" : "",
      binary: this.installed,
    });
  }
}

/** Starts a coordinator, and returns a function that upgrades the node with it. */
function coordinatorOf(host: NodeHost) {
  const model = new WorldModel();
  const node = model.state.node.get(model.node("n1")) ?? expect.fail("there is no node");
  const upgrades = new AgentUpgrades({
    clock: host.clock,
    dialPolicy: new DialPolicy(),
    clusterKey: { publicKey: KEY, privateKey: "" },
    binaryFor: async () => ({ sha256: NEW, path: "", compress: async () => gzipSync("new") }),
    agentShell: () => ({ target: "n1", exec: (argv, options) => host.exec(argv, options) }),
    coordinator: { connectionStatusOf: () => host.contact, statusMessageOf: () => "" },
  });
  return (report: (step: string) => void = () => undefined, { signal } = new AbortController()) =>
    upgrades.upgrade(node, {}, ({ step, state }) => report(`${step} ${state}`), signal);
}

const upgrade = (host: NodeHost) => coordinatorOf(host)();

test.each(["the coordinator", "the agent"] as const)(
  "when %s is killed at any point of an agent upgrade, the next attempt ends with the new agent ready",
  async (victim) => {
    const whole = new NodeHost(victim);
    await upgrade(whole);
    expect([whole.running, whole.contact.isReadyWithRoutes]).toEqual([NEW, true]);
    expect(whole.killPoints).toBeGreaterThan(8);
    for (let at = 1; at <= whole.killPoints; at++) {
      const host = new NodeHost(victim);
      host.killAt = at;
      await expect(upgrade(host), `killed at ${at}`).rejects.toThrow(`${victim} was killed`);
      await upgrade(host);
      expect([host.running, host.contact.isReadyWithRoutes], `killed at ${at}`).toEqual([NEW, true]);
    }
  },
);

test("an upgrade that is repeated right after an interruption waits for the interrupted one, and says so", async () => {
  const host = new NodeHost("the agent");
  const [run, interruption] = [coordinatorOf(host), new AbortController()];
  const steps: string[] = [];
  let repeated: Promise<void> | undefined;
  const first = run((step) => {
    if (step !== "ready started") return;
    interruption.abort();
    repeated = run((next) => void steps.push(next));
  }, interruption);
  await expect(first).rejects.toThrow("was cancelled");
  await repeated;
  expect([...new Set(steps)].slice(0, 2)).toEqual(["wait started", "wait done"]);
  expect([host.running, host.contact]).toEqual([NEW, { sessionCount: 2, isReadyWithRoutes: true }]);
});

test("concurrent upgrades of a node restart its agent once, also if one is cancelled while it waits", async () => {
  const host = new NodeHost("the agent");
  const [run, interruption] = [coordinatorOf(host), new AbortController()];
  const results = await Promise.allSettled([run(), run(() => interruption.abort(), interruption), run(), run()]);
  expect(results.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled", "fulfilled"]);
  expect(host.contact.sessionCount).toBe(2);
});
