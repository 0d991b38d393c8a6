// Ensures that a host has Docker, as one step of joining the host to the cluster. If Docker is missing, installs it
// with the host's package manager. The installation runs detached, so that a lost connection does not leave
// half-unpacked packages. A join that is repeated after a lost connection waits for the installation, then continues.

import { DavitError } from "#core/base/errors.ts";
import { assertNever } from "#core/base/invariant.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { ENGINE_MARKER } from "../base/paths.ts";
import { quoteArgv } from "../base/quote.ts";
import { scriptArgv, withVariables, lastLine } from "../base/script.ts";
import type { StepOutcome } from "../base/steps.ts";
import { type PackageInstallation, installArgv, planEngine } from "../preflight/engine-plan.ts";
import type { HostFacts } from "../preflight/facts.ts";
import { planToolInstallation } from "../preflight/network-plan.ts";
import enableLiveRestoreScript from "./enable-live-restore.sh" with { type: "text" };
import installPackagesScript from "./install-packages.sh" with { type: "text" };
import runDetachedScript from "./run-detached.sh" with { type: "text" };

/** `isNew` is set if davit has installed Docker. */
type EngineOutcome = StepOutcome<void> & { readonly isNew?: boolean };

const INSTALL_TIMEOUT_MS = 15 * 60_000;
/** How long the join waits for another package installation on the host. Unattended upgrades take a few minutes. */
const LOCK_TIMEOUT_S = 300;

/** With `withDocker`, the packages include Docker, which is then configured and started. */
type Installation = PackageInstallation & { readonly withDocker?: boolean };

/**
 * Ensures that Docker is running and the network tools are installed. If both are missing, one command installs them.
 */
export async function ensureEngine(
  shell: HostCommands,
  facts: HostFacts,
  reportProgress: (message: string) => void,
): Promise<EngineOutcome> {
  const plan = planEngine(facts);
  const tools = planToolInstallation(facts);
  if (tools.kind === "impossible") throw new DavitError("preflight_failed", tools.message, { hint: tools.hint });
  const toolPackages = tools.kind === "install" ? tools.packages : [];
  switch (plan.kind) {
    case "present":
    case "start": {
      if (tools.kind === "install")
        await runInstallation(shell, { ...tools, refreshPackageIndex: false }, reportProgress);
      if (plan.kind === "start") await startEngine(shell);
      const engineMessage =
        plan.kind === "start"
          ? "Docker was installed, but not running; it was started and enabled"
          : `Docker ${plan.version} is installed`;
      const message =
        toolPackages.length === 0
          ? engineMessage
          : `${engineMessage}; installed ${toolPackages.join(", ")} with ${facts.packageManager}`;
      return {
        value: undefined,
        message,
        note: plan.kind === "start" ? engineMessage : "",
        skipped: plan.kind === "present" && toolPackages.length === 0,
      };
    }
    case "install": {
      const fullPlan = { ...plan, packages: [...plan.packages, ...toolPackages] };
      await runInstallation(shell, { ...fullPlan, withDocker: true }, reportProgress);
      return {
        value: undefined,
        message: `installed ${fullPlan.packages.join(", ")} with ${plan.packageManager}`,
        note: "",
        isNew: true,
      };
    }
    case "impossible":
      throw new DavitError("preflight_failed", plan.message, { hint: plan.hint });
    default:
      return assertNever(plan);
  }
}

/**
 * Makes containers outlive restarts and upgrades of Docker, and adds what happened to the outcome of `ensureEngine`.
 * The node also works without that, so a failure is only reported.
 */
export async function ensureLiveRestore(
  shell: HostCommands,
  engine: EngineOutcome,
  settingsPath = "/etc/docker/daemon.json",
): Promise<StepOutcome<void>> {
  const argv = scriptArgv("davit-live-restore", enableLiveRestoreScript, settingsPath);
  const { exitCode, stdout, stderr } = await shell.exec(argv, { root: true, timeoutMs: 120_000 });
  if (exitCode === 0 && stdout === "") return engine;
  const remark =
    exitCode === 0
      ? `turned on live-restore in ${settingsPath}, so that containers outlive a restart of Docker`
      : `live-restore stays off, because ${lastLine(stdout || stderr)}. Drain the node before you restart or upgrade Docker`;
  // The settings of a Docker that was there before belong to the user.
  const notes = exitCode === 0 && engine.isNew === true ? [] : [engine.note ?? "", remark];
  return {
    value: undefined,
    message: `${engine.message}; ${remark}`,
    note: notes.filter((note) => note !== "").join("; "),
  };
}

async function startEngine(shell: HostCommands): Promise<void> {
  const result = await shell.exec(["systemctl", "enable", "--now", "docker"], {
    root: true,
    timeoutMs: 120_000,
  });
  if (result.exitCode === 0) return;
  throw new DavitError("bootstrap_failed", `cannot start Docker on ${shell.target}: ${lastLine(result.stderr)}`, {
    hint: "see `journalctl -u docker` on the host, solve the problem, then run the same command again",
  });
}

/** Installs packages that need no further setup, with the host's package manager. */
export async function installPackages(shell: HostCommands, plan: PackageInstallation): Promise<void> {
  await runInstallation(shell, plan, () => undefined);
}

async function runInstallation(
  shell: HostCommands,
  plan: Installation,
  reportProgress: (message: string) => void,
): Promise<void> {
  const lines = new ProgressLineFilter((line) => reportProgress(line));
  const argv = scriptArgv("davit-bootstrap", runDetachedScript, ...installScriptArgv(plan));
  const result = await shell.exec(argv, {
    root: true,
    timeoutMs: INSTALL_TIMEOUT_MS,
    onOutput: (text) => lines.push(text),
  });
  if (result.exitCode === 0) return;
  const reason =
    result.stdout.split("\n").findLast((line) => /^(E:|dpkg: error|Error:|davit:)/.test(line)) ??
    lastLine(result.stdout.trim() === "" ? result.stderr : result.stdout);
  throw new DavitError("bootstrap_failed", `cannot install ${plan.packages.join(", ")} on ${shell.target}: ${reason}`, {
    hint: `run this on the host to see more: ${quoteArgv(installArgv(plan))}. Solve the problem, then run the davit command again`,
  });
}

/** Returns the command that performs an installation as root. `pathPrefix` is for tests. */
export function installScriptArgv(plan: Installation, pathPrefix = ""): readonly string[] {
  const script = withVariables(installPackagesScript, {
    REFRESH: plan.refreshPackageIndex ? "yes" : "no",
    WITH_DOCKER: plan.withDocker === true ? "yes" : "no",
    LOCK_TIMEOUT_S,
    ENGINE_MARKER,
    ROOT: pathPrefix,
  });
  return scriptArgv("davit-install", script, ...installArgv(plan));
}

/** Splits output into lines and passes on those that show progress or errors. */
class ProgressLineFilter {
  readonly #onLine: (line: string) => void;
  #partialLine = "";

  constructor(onLine: (line: string) => void) {
    this.#onLine = onLine;
  }

  push(text: string): void {
    const lines = (this.#partialLine + text).split(/\r?\n|\r/);
    this.#partialLine = (lines.pop() ?? "").slice(0, 1_000);
    for (const line of lines) if (/^(Setting up|Unpacking|Get:|davit:|E:)/.test(line)) this.#onLine(line.trim());
  }
}
