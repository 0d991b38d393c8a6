// Runs the steps of `davit upgrade` that need root on the coordinator's machine: inspects the installation, restarts
// the service, and restores the previous binary. All commands use `HostCommands`, so they work the same locally and
// over SSH.

import { execFile } from "node:child_process";
import { DavitError } from "../../core/model/errors.ts";
import type { ExecResult, HostCommands } from "../../ports/host-shell.ts";
import type { CoordinatorAddress } from "../connect.ts";
import { DATA_DIR, OPTIONS_FILE } from "../system/unit.ts";

type Environment = Readonly<Record<string, string | undefined>>;

export type CoordinatorHost = {
  readonly shell: HostCommands;
  /** The path of the coordinator's socket. Empty means one of the default paths. */
  readonly socketPath: string;
};

/**
 * Opens a root shell on the coordinator's machine. Returns undefined if only its HTTP API is reachable. Rejects if root
 * access is not possible.
 */
export async function openCoordinatorHost(
  address: CoordinatorAddress,
  env: Environment,
  sudoPassword: string | undefined,
): Promise<CoordinatorHost | undefined> {
  switch (address.kind) {
    case "url":
      return undefined;
    case "ssh": {
      const { openUserRootShell } = await import("../../ssh/user-shell.ts");
      return { shell: await openUserRootShell(address.target, env, sudoPassword), socketPath: address.path };
    }
    case "socket":
      if (process.getuid?.() !== 0)
        throw new DavitError("forbidden", "davit upgrade needs root on the coordinator's machine", {
          hint: "run sudo davit upgrade",
        });
      return { shell: { target: "this machine", exec: execLocally }, socketPath: address.path };
  }
}

const execLocally: HostCommands["exec"] = ([program = "", ...args], { stdin = "", timeoutMs = 60_000 } = {}) =>
  new Promise<ExecResult>((resolve) => {
    const child = execFile(program, args, { timeout: timeoutMs, killSignal: "SIGKILL" }, (error, stdout, stderr) => {
      const code = error === null ? 0 : error.code;
      if (typeof code === "number") resolve({ exitCode: code, stdout, stderr });
      else resolve({ exitCode: error?.killed === true ? 124 : 127, stdout, stderr: stderr || (error?.message ?? "") });
    });
    child.stdin?.on("error", () => undefined);
    child.stdin?.end(stdin);
  });

/** Versions of the database schema and of the protocol with agents. */
export type Formats = { readonly schema: number; readonly protocol: number };

/** Describes the coordinator's installation. Hashes are hex SHA-256, and empty if the file does not exist. */
export type CoordinatorFacts = {
  /** The coordinator's systemd unit. Empty if it was started in another way, such as in a terminal. */
  readonly unit: string;
  /** The coordinator's command line, for messages. */
  readonly command: string;
  readonly dataDir: string;
  /** The hash of the running binary. */
  readonly runningHash: string;
  /** The path that the unit starts. `installedHash` is the hash of the file at that path. */
  readonly binary: string;
  readonly installedHash: string;
  /** True if a previous version is stored next to the binary. */
  readonly hasPreviousBinary: boolean;
  /** The formats that the installed and the previous binary support. */
  readonly installedFormats: Formats;
  readonly previousFormats: Formats;
  /** The Debian package that the binary belongs to, if any. */
  readonly package: string;
  readonly freeBytes: number;
  /** The output of `uname -m`. */
  readonly machine: string;
};

/** Timeout of the inspection script. It hashes binaries of 120 MB, which is slow on a busy host. */
const INSPECT_TIMEOUT_MS = 180_000;

/**
 * Prints facts about the coordinator. "$1" is the path of its socket, or empty. The coordinator is the process that
 * holds the lock of the data directory.
 */
const INSPECT_SCRIPT = `set -u
export LC_ALL=C PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"
hash() { [ -e "$1" ] && sha256sum "$1" | cut -c1-64; }
unit= exe=
[ -n "$1" ] && set -- "$(dirname "$1")" || set -- "\${XDG_DATA_HOME:-$HOME/.local/share}/davit" /var/lib/davit-coordinator
for dir in "$@"; do
  pid=$(cat "$dir/lock" 2>/dev/null) || continue
  tr '\\0' ' ' < "/proc/$pid/cmdline" 2>/dev/null | grep -q ' up ' && break
  pid=
done
if [ -n "\${pid:-}" ]; then
  unit=$(sed -n 's|^.*/system\\.slice/\\([^/]*\\.service\\).*$|\\1|p' "/proc/$pid/cgroup" | head -n 1)
  exe=/proc/$pid/exe
  echo "command $(tr '\\0' ' ' < "/proc/$pid/cmdline")"
elif systemctl cat davit.service >/dev/null 2>&1; then
  unit=davit.service
fi
if [ -n "$unit" ]; then
  start=$(systemctl show -p ExecStart "$unit")
  binary=$(readlink -f "$(echo "$start" | sed -n 's/^ExecStart={ path=\\([^ ;]*\\) .*/\\1/p')")
  if [ -z "\${pid:-}" ]; then
    dir=$({ cat ${OPTIONS_FILE}; echo "$start"; } 2>/dev/null | sed -n 's/.*[ "]--data-dir[ =]\\([^ ;"]*\\).*/\\1/p' | tail -n 1)
    dir=\${dir:-${DATA_DIR}}
  fi
  echo "unit $unit"
  echo "binary $binary"
  installed=$(hash "$binary")
  [ "$binary" -ef "$exe" ] && running=$installed
  echo "installed $installed"
  [ -e "$binary.previous" ] && ! cmp -s "$binary.previous" "$binary" && echo "previous yes"
  echo "installedFormats $("$binary" up --print-formats 2>/dev/null)"
  echo "previousFormats $("$binary.previous" up --print-formats 2>/dev/null)"
  echo "package $(dpkg-query -S "$binary" 2>/dev/null | cut -d: -f1)"
  echo "free $(df -Pk "$(dirname "$binary")" | awk 'NR == 2 { print $4 }')"
fi
echo "running \${running:-$(hash "$exe")}"
echo "dataDir $dir"
echo "machine $(uname -m)"`;

export async function inspectCoordinator({ shell, socketPath }: CoordinatorHost): Promise<CoordinatorFacts> {
  const argv = ["sh", "-c", INSPECT_SCRIPT, "davit-look", socketPath];
  const result = await shell.exec(argv, { root: true, timeoutMs: INSPECT_TIMEOUT_MS });
  const lines = result.stdout.split("\n").map((line) => {
    const [name = "", ...rest] = line.split(" ");
    return [name, rest.join(" ").trim()] as const;
  });
  const facts = new Map(lines);
  const fact = (name: string): string => facts.get(name) ?? "";
  if (fact("machine") === "")
    throw new DavitError("unavailable", `cannot inspect the coordinator on ${shell.target}: ${result.stderr.trim()}`);
  return {
    unit: fact("unit"),
    command: fact("command"),
    dataDir: fact("dataDir"),
    runningHash: fact("running"),
    binary: fact("binary"),
    installedHash: fact("installed"),
    hasPreviousBinary: fact("previous") !== "",
    installedFormats: parseFormats(fact("installedFormats")),
    previousFormats: parseFormats(fact("previousFormats")),
    package: fact("package"),
    freeBytes: Number(fact("free")) * 1024,
    machine: fact("machine"),
  };
}

/** Starts or restarts the unit, so that it runs the new binary. */
export async function restartCoordinator(shell: HostCommands, { unit }: CoordinatorFacts): Promise<void> {
  await execOrThrow(shell, `start ${unit}`, ["systemctl", "restart", unit]);
}

/** Starts the unit if it is not running. */
export async function startCoordinator(shell: HostCommands, { unit }: CoordinatorFacts): Promise<void> {
  await execOrThrow(shell, `start ${unit}`, ["systemctl", "start", unit]);
}

/** Parses the output of `davit up --print-formats`. Version 0.1.0 does not have that option and prints nothing. */
function parseFormats(text: string): Formats {
  const match = /^schema=(\d+) protocol=(\d+)$/.exec(text);
  return match === null ? { schema: 7, protocol: 1 } : { schema: Number(match[1]), protocol: Number(match[2]) };
}

/** Returns the formats that a davit binary supports, or undefined if it cannot run on this machine. */
export async function readSupportedFormats(path: string): Promise<Formats | undefined> {
  const { exitCode, stdout } = await execLocally([path, "up", "--print-formats"]);
  return exitCode === 126 || exitCode === 127 ? undefined : parseFormats(stdout.trim());
}

/**
 * Restores the previous binary. "$1" is the binary, "$2" the unit, "$3" the data directory and "$4" the schema version.
 * The script can be run again after any interruption: until the rename, the newer davit still starts.
 */
const DOWNGRADE_SCRIPT = `set -eu
systemctl stop "$2"
owner=$(stat -c %U "$3")
if [ "$owner" = root ]; then set -- "$@" env; else set -- "$@" runuser -u "$owner" --; fi
binary=$1 unit=$2 dir=$3 schema=$4
shift 4
"$@" "$binary" up --data-dir "$dir" --to-schema "$schema" >&2 || { systemctl start "$unit"; exit 1; }
for other in "$(dirname "$binary")"/davit-linux-*.previous; do [ ! -e "$other" ] || mv -f "$other" "\${other%.previous}"; done
mv -f "$binary.previous" "$binary"
systemctl start "$unit"`;

/** Restores the previous binary and starts it with the current data. */
export async function downgradeCoordinator(
  shell: HostCommands,
  { binary, unit, dataDir }: CoordinatorFacts,
  schema: number,
): Promise<void> {
  const argv = ["sh", "-c", DOWNGRADE_SCRIPT, "davit-back", binary, unit, dataDir, String(schema)];
  await execOrThrow(shell, "return to the previous version", argv, 120_000);
}

async function execOrThrow(
  shell: HostCommands,
  action: string,
  argv: readonly string[],
  timeoutMs = 60_000,
): Promise<void> {
  const result = await shell.exec(argv, { root: true, timeoutMs });
  if (result.exitCode === 0) return;
  throw new DavitError(
    "internal",
    `cannot ${action} on ${shell.target}: ${result.stderr.trim() || `exit code ${result.exitCode}`}`,
    {
      hint: "see the coordinator's log on that machine (journalctl -u davit), then run the same command again",
    },
  );
}
