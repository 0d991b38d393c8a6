// Checks both hosts for problems that would make the last step of a volume move fail. It runs before the services are
// stopped, so a rejected move causes no outage.

import { dirname } from "node:path/posix";
import { DavitError } from "../../../core/model/errors.ts";
import type { HostCommands } from "../../../ports/host-shell.ts";
import { lastLine } from "../../../ssh/host-shell.ts";
import { listVolumes } from "../../../ssh/volumes/host-volumes.ts";
import { TRANSFER_MARKER_FILE } from "./volume-scripts.ts";

type Host = { readonly name: string; readonly shell: HostCommands };

export type MoveCheck = {
  readonly from: Host;
  readonly to: Host;
  readonly volume: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly transferId: string;
  /** True if the target node has stale data of this volume, which the move may overwrite. */
  readonly replaces: boolean;
};

/** Rejects with `conflict` if the move cannot succeed, and with another error code if a host cannot be checked. */
export async function checkMove(check: MoveCheck): Promise<void> {
  const { from, to, volume, labels, replaces } = check;
  const conflictError = (reason: string, hint: string): DavitError =>
    new DavitError("conflict", `cannot move volume ${volume} to ${to.name}: ${reason}`, { hint });
  for (const host of [from, to]) {
    const containers = await unmanagedContainers(host, volume);
    if (containers.length > 0)
      throw conflictError(
        `container ${containers.join(", ")} on ${host.name} uses it, and davit does not manage that container`,
        `stop the container on ${host.name}, then move the volume again`,
      );
  }
  if ((await listVolumes(to.shell)).has(volume)) {
    if (replaces || !(await hasUnmanagedData(check))) return;
    throw conflictError(
      `${to.name} already has a volume with this name, with data that davit does not manage`,
      `choose another node. Or, if that data is not needed, run docker volume rm ${volume} on ${to.name}, then move the volume again`,
    );
  }
  // Docker's API accepts label keys with whitespace or `=`, but its command line does not.
  const invalidKey = Object.keys(labels).find((name) => /[\s=]/.test(name));
  if (invalidKey !== undefined)
    throw conflictError(
      `Docker's command line cannot create a volume with the label ${JSON.stringify(invalidKey)}`,
      `run docker volume create ${volume} on ${to.name}, then move the volume again`,
    );
}

async function unmanagedContainers(host: Host, volume: string): Promise<readonly string[]> {
  const format = '{{.Names}} {{.Label "davit.task"}}';
  const output = await runAsRoot(host, ["docker", "ps", "--filter", `volume=${volume}`, "--format", format]);
  return output
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "" && !line.includes(" "));
}

/**
 * Returns whether the target volume has data that davit does not manage. Data from an earlier attempt of the same move
 * does not count.
 */
async function hasUnmanagedData({ to, volume, transferId }: MoveCheck): Promise<boolean> {
  const path = (await runAsRoot(to, ["docker", "volume", "inspect", "--format", "{{.Mountpoint}}", volume])).trim();
  const marker = await to.shell.exec(["cat", `${dirname(path)}/${TRANSFER_MARKER_FILE}`], { root: true });
  if (marker.stdout === transferId) return false;
  return (await runAsRoot(to, ["find", path, "-mindepth", "1", "-print", "-quit"])) !== "";
}

async function runAsRoot({ name, shell }: Host, argv: readonly string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await shell.exec(argv, { root: true });
  if (exitCode === 0) return stdout;
  throw new DavitError("unavailable", `cannot check the volumes of ${name}: ${lastLine(stderr)}`, {
    hint: `check Docker on ${name}: systemctl status docker`,
  });
}
