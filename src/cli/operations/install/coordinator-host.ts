// Runs the steps of `davit upgrade` that need root on the coordinator's machine: inspects the installation, restarts
// the service, and restores the previous binary. All commands use `HostCommands`, so they work the same locally and
// over SSH.

import { DavitError } from "#core/base/errors.ts";
import type { ExecOptions, HostCommands } from "#ports/host-shell.ts";
import { scriptArgv, withVariables } from "#ssh/base/script.ts";
import { shareCoordinatorBinary } from "#ssh/install/share-binary.ts";
import { LOCAL_SHELL } from "#ssh/shell/local-shell.ts";
import type { CoordinatorHost } from "../../base/context.ts";
import type { CoordinatorAddress } from "../../connection/connect.ts";
import downgradeScript from "./downgrade-coordinator.sh" with { type: "text" };
import inspectScript from "./inspect-coordinator.sh" with { type: "text" };
import { DATA_DIR, OPTIONS_FILE } from "./unit.ts";

type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Opens a root shell on the first of these machines that allows it. Returns undefined if every address leads only to
 * the HTTP API. Rejects with the first error if root access is not possible.
 */
export async function openCoordinatorHost(
  addresses: readonly CoordinatorAddress[],
  env: Environment,
  sudoPassword: string | undefined,
): Promise<{ readonly host: CoordinatorHost; readonly address: CoordinatorAddress } | undefined> {
  const errors: unknown[] = [];
  for (const address of addresses) {
    const host = await openHost(address, env, sudoPassword).catch((error: unknown) => void errors.push(error));
    if (host !== undefined) return { host, address };
  }
  if (errors.length > 0) throw errors[0];
  return undefined;
}

async function openHost(
  address: CoordinatorAddress,
  env: Environment,
  sudoPassword: string | undefined,
): Promise<CoordinatorHost | undefined> {
  switch (address.kind) {
    case "url":
    case "relay":
      return undefined;
    case "ssh": {
      const { openUserRootShell } = await import("#ssh/shell/user-shell.ts");
      return {
        shell: await openUserRootShell(address.target, env, sudoPassword, address.sshFiles),
        socketPath: address.path,
      };
    }
    case "socket":
      if (process.getuid?.() !== 0)
        throw new DavitError("forbidden", "`davit upgrade` needs root on the coordinator's machine", {
          hint: "run `sudo davit upgrade`",
        });
      return { shell: LOCAL_SHELL, socketPath: address.path };
  }
}

/** Versions of the database schema and of the protocol with agents. */
export type FormatVersions = { readonly schema: number; readonly protocol: number };

/** Describes the coordinator's installation. Hashes are hex SHA-256, and empty if the file does not exist. */
export type CoordinatorInstallation = {
  /** The coordinator's systemd unit. Empty if it was started in another way, such as in a terminal. */
  readonly systemdUnit: string;
  /** The coordinator's command line, for messages. */
  readonly command: string;
  readonly dataDir: string;
  /** The hash of the running binary. */
  readonly runningHash: string;
  /** The path of the binary that the unit starts. */
  readonly binaryPath: string;
  /** The hash of the file at `binaryPath`. */
  readonly installedHash: string;
  /** True if a previous version is stored next to the binary. */
  readonly hasPreviousBinary: boolean;
  /** True if the previous binary cannot run: it fails even to print its version. */
  readonly isPreviousBinaryBroken: boolean;
  /** True if davit-linux-x64 is next to the binary. Pipelines fetch it, even if no node needs it. */
  readonly hasX64Binary: boolean;
  /** The formats that the installed and the previous binary support. */
  readonly installedFormats: FormatVersions;
  readonly previousFormats: FormatVersions;
  /** The Debian package that the binary belongs to, if any. */
  readonly debianPackage: string;
  readonly freeBytes: number;
  /** The ID of this machine's node, if its coordinator is a primary or a standby. */
  readonly memberNode: string;
  /** The output of `uname -m`. */
  readonly machineArch: string;
};

/** Timeout of the inspection script. It hashes binaries of 120 MB, which is slow on a busy host. */
const INSPECT_TIMEOUT_MS = 180_000;

const INSPECT_SCRIPT = withVariables(inspectScript, { DATA_DIR, OPTIONS_FILE });

export async function inspectCoordinator({ shell, socketPath }: CoordinatorHost): Promise<CoordinatorInstallation> {
  const argv = scriptArgv("davit-look", INSPECT_SCRIPT, socketPath);
  const result = await shell.exec(argv, { root: true, timeoutMs: INSPECT_TIMEOUT_MS });
  const lines = result.stdout.split("\n").map((line) => {
    const [name = "", ...rest] = line.split(" ");
    return [name, rest.join(" ").trim()] as const;
  });
  const fields = new Map(lines);
  const field = (name: string): string => fields.get(name) ?? "";
  if (field("machine") === "")
    throw new DavitError("unavailable", `cannot inspect the coordinator on ${shell.target}: ${result.stderr.trim()}`);
  return {
    systemdUnit: field("unit"),
    command: field("command"),
    dataDir: field("dataDir"),
    runningHash: field("running"),
    binaryPath: field("binary"),
    installedHash: field("installed"),
    hasPreviousBinary: field("previous") !== "",
    isPreviousBinaryBroken: field("previousIsBroken") !== "",
    hasX64Binary: field("x64") !== "",
    installedFormats: parseFormats(field("installedFormats")),
    previousFormats: parseFormats(field("previousFormats")),
    debianPackage: field("package"),
    freeBytes: Number(field("free")) * 1024,
    memberNode: field("memberNode"),
    machineArch: field("machine"),
  };
}

/** Starts or restarts the unit, so that it runs the new binary. */
export async function restartCoordinator(
  shell: HostCommands,
  { systemdUnit, binaryPath }: CoordinatorInstallation,
): Promise<void> {
  await shareCoordinatorBinary(shell, binaryPath);
  await execOrThrow(shell, `start ${systemdUnit}`, ["systemctl", "restart", systemdUnit]);
}

/** Starts the unit if it is not running. */
export async function startCoordinator(shell: HostCommands, { systemdUnit }: CoordinatorInstallation): Promise<void> {
  await execOrThrow(shell, `start ${systemdUnit}`, ["systemctl", "start", systemdUnit]);
}

/** Parses the output of `davit up --print-formats`. A binary without that option prints nothing. */
function parseFormats(text: string): FormatVersions {
  const match = /^schema=(\d+) protocol=(\d+)$/.exec(text);
  return match === null ? { schema: 7, protocol: 1 } : { schema: Number(match[1]), protocol: Number(match[2]) };
}

/** Returns the formats that a davit binary supports, or undefined if it cannot run on this machine. */
export async function readSupportedFormats(path: string): Promise<FormatVersions | undefined> {
  const { exitCode, stdout } = await LOCAL_SHELL.exec([path, "up", "--print-formats"]);
  return exitCode === 126 || exitCode === 127 ? undefined : parseFormats(stdout.trim());
}

/** Returns the version of a davit binary, or undefined if it cannot run on this machine. */
export async function readVersion(path: string): Promise<string | undefined> {
  return /\d+\.\d+\.\d\S*/.exec((await LOCAL_SHELL.exec([path, "--version"])).stdout)?.[0];
}

/** Restores the previous binary and starts it with the current data. */
export async function downgradeCoordinator(
  shell: HostCommands,
  { binaryPath, systemdUnit, dataDir }: CoordinatorInstallation,
  schema: number,
): Promise<void> {
  const argv = scriptArgv("davit-back", downgradeScript, binaryPath, systemdUnit, dataDir, String(schema));
  await execOrThrow(shell, "return to the previous version", argv, { timeoutMs: 120_000 });
}

async function execOrThrow(
  shell: HostCommands,
  action: string,
  argv: readonly string[],
  options: Pick<ExecOptions, "stdin" | "timeoutMs"> = {},
): Promise<void> {
  const result = await shell.exec(argv, { root: true, timeoutMs: 60_000, ...options });
  if (result.exitCode === 0) return;
  throw new DavitError(
    "internal",
    `cannot ${action} on ${shell.target}: ${result.stderr.trim() || `exit code ${result.exitCode}`}`,
    {
      hint: "see the coordinator's log on that machine (`journalctl -u davit`), then run the same command again",
    },
  );
}
