// Installs restic from the packages of a node's Linux distribution when it is first needed. Also finds a repository
// format that restic can read on all nodes.

import { DavitError, reasonOf } from "#core/base/errors.ts";
import { isResticAtLeast } from "#core/protocol/restic-output.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { installPackages } from "./engine.ts";

/** The minor version of restic (0.14) that introduced repository format 2, which adds compression. */
const FIRST_MINOR_VERSION_WITH_FORMAT_2 = 14;
/** Distributions with dnf have always shipped at least this version of restic. */
const OLDEST_RESTIC_FROM_DNF = "0.16";

/** Runs a program as root and returns its output. Returns undefined if the program is missing or fails. */
async function outputOf(host: HostCommands, argv: readonly string[]): Promise<string | undefined> {
  const { exitCode, stdout } = await host.exec(argv, { root: true });
  return exitCode === 0 ? stdout : undefined;
}

export async function requireRestic(host: HostCommands, nodeName: string): Promise<void> {
  if ((await outputOf(host, ["restic", "version"])) !== undefined) return;
  throw new DavitError("unavailable", `restic is not installed on ${nodeName}`, {
    hint: "davit installs nothing for a token that may only read. Let a deployer or an admin list the backups once",
  });
}

export async function installRestic(host: HostCommands, nodeName: string, isFreshHost = false): Promise<void> {
  if ((await outputOf(host, ["restic", "version"])) !== undefined) return;
  const hasApt = (await outputOf(host, ["apt-get", "--version"])) !== undefined;
  try {
    await installPackages(host, {
      packageManager: hasApt ? "apt" : "dnf",
      packages: ["restic"],
      refreshPackageIndex: isFreshHost,
    });
  } catch (cause) {
    const remedy = hasApt
      ? `Run \`apt-get install restic\` on ${nodeName}`
      : `Rocky Linux, AlmaLinux and RHEL have restic in EPEL: run \`dnf install epel-release\` on ${nodeName}`;
    throw new DavitError("unavailable", `${reasonOf(cause)}. ${remedy}, or put restic into /usr/local/bin`, { cause });
  }
}

/** Returns the version that a host has or would install. Empty if it is not known. */
async function resticVersionOf(host: HostCommands): Promise<string> {
  const installed = await outputOf(host, ["restic", "version"]);
  if (installed !== undefined) return installed;
  const policy = await outputOf(host, ["apt-cache", "policy", "restic"]);
  if (policy !== undefined) return /Candidate: (.*)/.exec(policy)?.[1] ?? "";
  return (await outputOf(host, ["dnf", "--version"])) === undefined ? "" : OLDEST_RESTIC_FROM_DNF;
}

/**
 * Returns the newest repository format that restic can read on all these hosts. A host that does not answer is assumed
 * to have an old restic version.
 */
export async function newestCommonFormat(hosts: readonly HostCommands[]): Promise<1 | 2> {
  const versions = await Promise.all(hosts.map((host) => resticVersionOf(host).catch(() => "")));
  return versions.every((version) => isResticAtLeast(version, FIRST_MINOR_VERSION_WITH_FORMAT_2)) ? 2 : 1;
}
