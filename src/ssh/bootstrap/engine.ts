// Join step: uses the host's Docker if there is one, and otherwise installs it with the host's package manager. The
// installation runs detached, so that a lost connection does not leave half-unpacked packages. The next join waits for
// it and then continues.

import { DavitError } from "../../core/model/errors.ts";
import { assertNever } from "../../core/model/invariant.ts";
import type { HostCommands } from "../../ports/host-shell.ts";
import { lastLine } from "../host-shell.ts";
import { quoteArgv } from "../quote.ts";
import { type PackageInstallation, installArgv, planEngine, refreshArgv, daemonConfigScript } from "./engine-plan.ts";
import type { HostFacts } from "./facts.ts";
import { planTools } from "./network-plan.ts";
import { ENGINE_MARKER } from "../paths.ts";
import type { StepOutcome } from "./steps.ts";

const INSTALL_TIMEOUT_MS = 15 * 60_000;
/** How long the join waits for another package installation on the host. Unattended upgrades take a few minutes. */
const LOCK_TIMEOUT_S = 300;

/**
 * Ensures that Docker is running and the network tools are installed. If both are missing, one command installs them.
 */
export async function ensureEngine(
  shell: HostCommands,
  facts: HostFacts,
  reportProgress: (message: string) => void,
): Promise<StepOutcome<void>> {
  const plan = planEngine(facts);
  const tools = planTools(facts);
  if (tools.kind === "impossible") throw new DavitError("preflight_failed", tools.message, { hint: tools.hint });
  const toolPackages = tools.kind === "install" ? tools.packages : [];
  switch (plan.kind) {
    case "present":
    case "start": {
      if (tools.kind === "install")
        await install(shell, { ...tools, refresh: false }, toolScript({ ...tools, refresh: false }), reportProgress);
      if (plan.kind === "start") await startEngine(shell);
      const engineMessage =
        plan.kind === "start"
          ? "Docker was installed, but not running; it was started and enabled"
          : `Docker ${plan.version} is installed and stays as it is`;
      const message =
        toolPackages.length === 0
          ? engineMessage
          : `${engineMessage}; installed ${toolPackages.join(", ")} with ${facts.packageManager}`;
      return { value: undefined, message, skipped: plan.kind === "present" && toolPackages.length === 0 };
    }
    case "install": {
      const fullPlan = { ...plan, packages: [...plan.packages, ...toolPackages] };
      await install(shell, fullPlan, installScript(fullPlan), reportProgress);
      return { value: undefined, message: `installed ${fullPlan.packages.join(", ")} with ${plan.with}` };
    }
    case "impossible":
      throw new DavitError("preflight_failed", plan.message, { hint: plan.hint });
    default:
      return assertNever(plan);
  }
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
  await install(shell, plan, toolScript(plan), () => undefined);
}

async function install(
  shell: HostCommands,
  plan: PackageInstallation,
  script: string,
  reportProgress: (message: string) => void,
): Promise<void> {
  const lines = new ProgressLineFilter((line) => reportProgress(line));
  const argv = ["sh", "-c", RUN_DETACHED_SCRIPT, "davit-bootstrap", script];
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
    hint: `run this on the host to see more: ${quoteArgv(installArgv(plan))}. Solve the problem, then run the same command again`,
  });
}

/**
 * Runs the script "$1" in its own session, streams its output, and exits with its exit code. An earlier run may still
 * be active after a lost connection. In that case, the script waits for that run instead.
 */
const RUN_DETACHED_SCRIPT = `set -u
dir=/run/davit-bootstrap
mkdir -p -m 0700 "$dir"
if [ -f "$dir/pid" ] && kill -0 "$(cat "$dir/pid")" 2>/dev/null; then
  echo "davit: an earlier installation still runs: waiting for it"
else
  rm -f "$dir/code"
  # tail may start before the installation does, and gives up if there is no log yet
  : > "$dir/log"
  setsid sh -c '(eval "$2"); echo $? > "$1/code"' davit-bootstrap "$dir" "$1" >> "$dir/log" 2>&1 < /dev/null &
  echo $! > "$dir/pid"
fi
tail -n +1 -s 0.1 -f --pid="$(cat "$dir/pid")" "$dir/log"
code=$(cat "$dir/code" 2>/dev/null || echo 1)
rm -rf "$dir"
exit "$code"`;

/** Returns the `sh` script that installs Docker. It must run as root. */
export function installScript(plan: PackageInstallation): string {
  return [
    SCRIPT_PREAMBLE,
    `mkdir -p ${ENGINE_MARKER.slice(0, ENGINE_MARKER.lastIndexOf("/"))} /etc/docker`,
    `date -u +%FT%TZ > ${ENGINE_MARKER}`,
    // apt starts Docker during the installation, so daemon.json is written first. dnf does not start it, but installs
    // the distribution's own options, so daemon.json is written afterwards.
    ...(plan.with === "apt"
      ? [daemonConfigScript(), ...packageInstallLines(plan)]
      : [...packageInstallLines(plan), daemonConfigScript()]),
    "systemctl is-active --quiet docker || systemctl enable --now docker",
  ].join("\n");
}

/** Returns the `sh` script that installs packages that need no further setup. */
export function toolScript(plan: PackageInstallation): string {
  return [SCRIPT_PREAMBLE, ...packageInstallLines(plan)].join("\n");
}

const SCRIPT_PREAMBLE = `export LC_ALL=C DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
set -e`;

function packageInstallLines(plan: PackageInstallation): readonly string[] {
  const refresh = refreshArgv(plan);
  const command = quoteArgv(installArgv(plan));
  const installWithRetry = refresh === undefined ? command : `${command} || { ${quoteArgv(refresh)} && ${command}; }`;
  return [
    ...(plan.with === "apt" ? [WAIT_FOR_DPKG, "dpkg --configure -a"] : []),
    ...(refresh !== undefined && plan.refresh ? [quoteArgv(refresh)] : []),
    installWithRetry,
    // The distribution's haproxy unit starts on installation. davit uses its own unit, which runs only while there are
    // ingress routes.
    ...(plan.packages.includes("haproxy") ? ["systemctl disable --quiet --now haproxy || true"] : []),
  ];
}

/**
 * Waits for the dpkg lock and prints which process holds it. dpkg does not wait for the lock, and apt waits with less
 * helpful output.
 */
const WAIT_FOR_DPKG = `left=${LOCK_TIMEOUT_S}
while holder=$(awk -v inode="$(stat -c %i /var/lib/dpkg/lock-frontend 2>/dev/null || echo none)" '{ n = split($6, at, ":"); if ($2 != "->" && at[n] == inode) { print $5; exit } }' /proc/locks) && [ -n "$holder" ]; do
  name=$(tr '\\0' ' ' < "/proc/$holder/cmdline" 2>/dev/null | cut -c1-80)
  [ "$left" -gt 0 ] || { echo "davit: gave up after ${LOCK_TIMEOUT_S} s: process $holder ($name) still installs packages"; exit 1; }
  [ $((left % 10)) -ne 0 ] || echo "davit: waiting for process $holder ($name), which is installing packages"
  left=$((left - 1))
  sleep 1
done`;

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
