// Acts as the owner of a served cluster, who reads `davit status` and pastes the command of a remedy. The command line,
// the API and the planner are real. The cluster's time passes only while a command waits, and after it has ended.

import { expect } from "vitest";
import type { CliContext } from "#cli/base/context.ts";
import type { ClusterFlags } from "#cli/connection/choose-cluster.ts";
import type { ClusterProblem, StatusView } from "#contract/monitoring/status.ts";
import type { Serving } from "#test/api/serving.ts";
import { Harness, type HarnessOptions } from "#test/cli/harness.ts";
import { argumentsOf, commandsIn } from "./commands.ts";

/** Long enough for an update of a few tasks, and far too short for a warning to expire. */
const WORK_MS = 30_000;

type Kind = ClusterProblem["kind"];

export type PasteOptions = HarnessOptions & {
  /** The values of placeholders for what only the user knows, such as FILE. */
  readonly values?: Readonly<Record<string, string>>;
  /** Does the work of the controllers and hosts that the served cluster lacks. Called whenever time passes. */
  readonly work?: () => void | Promise<void>;
  /** The number of commands in the remedy, if it has several steps. All are run, in order. Default: 1. */
  readonly steps?: number;
  /**
   * For a remedy that depends on what only the owner knows, such as whether a host comes back. It must then have two
   * commands, or as many as `steps` says, and the one that contains this text is run.
   */
  readonly choice?: string;
};

export async function problemsOf({ client }: Serving): Promise<readonly ClusterProblem[]> {
  const cli = new Harness({ client });
  expect(await cli.run("status", "--json"), cli.stderr).toBe(0);
  return (JSON.parse(cli.stdout) as StatusView).problems;
}

/** Returns the first problem of this kind, and fails the test if there is none. */
export async function problemOf(serving: Serving, kind: Kind): Promise<ClusterProblem> {
  const problems = await problemsOf(serving);
  return (
    problems.find((problem) => problem.kind === kind) ??
    expect.fail(`davit status shows no ${kind}, but: ${problems.map(({ id }) => id).join(", ")}`)
  );
}

/** Runs a command such as "davit node drain n1", expects exit code 0, and returns its output. */
export async function paste(serving: Serving, command: string, options: PasteOptions = {}): Promise<string> {
  const { backend, client } = serving;
  let working = Promise.resolve();
  const passTime = (): Promise<void> => (working = working.then(options.work).then(() => backend.run(WORK_MS)));
  const cli = new WaitingHarness({ client, nowMs: backend.model.nowMs, ...options }, passTime);
  expect(await cli.run(...argumentsOf(command, options.values)), `${command}\n${cli.screen}`).toBe(0);
  await passTime();
  return cli.screen;
}

/** Runs the command of the problem's remedy, and returns its output. For commands that only show something. */
export async function pasteRemedy(serving: Serving, kind: Kind, options: PasteOptions = {}): Promise<string> {
  const { remedy } = await problemOf(serving, kind);
  const commands = commandsIn(remedy);
  expect(commands, `the commands in: ${remedy}`).toHaveLength(options.steps ?? (options.choice === undefined ? 1 : 2));
  const chosen = commands.filter((command) => command.includes(options.choice ?? ""));
  expect(chosen, `${options.choice} in: ${remedy}`).not.toEqual([]);
  let output = "";
  for (const command of chosen) output += await paste(serving, command, options);
  return output;
}

/** Runs the command of the problem's remedy, expects the problem to end, and returns the command's output. */
export async function expectRemedyEnds(serving: Serving, kind: Kind, options: PasteOptions = {}): Promise<string> {
  const { id } = await problemOf(serving, kind);
  const output = await pasteRemedy(serving, kind, options);
  const remaining = (await problemsOf(serving)).find((problem) => problem.id === id);
  expect(remaining, output).toBeUndefined();
  return output;
}

/** Lets the cluster work each time the command starts to wait. */
export class WaitingHarness extends Harness {
  readonly #passTime: () => Promise<void>;

  constructor(options: HarnessOptions, passTime: () => Promise<void>) {
    super(options);
    this.#passTime = passTime;
  }

  override context(flags?: ClusterFlags): CliContext {
    const context = super.context(flags);
    return {
      ...context,
      setTimer: (delayMs, run) => {
        const passed = this.#passTime();
        const cancel = context.setTimer(delayMs, () => {
          clearInterval(ticking);
          void passed.then(run);
        });
        // Nothing changes during the monitor time of an update, so the command sets no further timer.
        const ticking = setInterval(() => this.stderr.includes("for an early crash") && void this.#passTime(), 20);
        return () => {
          clearInterval(ticking);
          cancel();
        };
      },
    };
  }
}
