// Gives the coordinator the binaries for nodes whose processors differ from its own.

import type { Architecture } from "#ssh/preflight/architecture.ts";
import type { CoordinatorHost } from "../../base/context.ts";
import type { TargetBinary } from "./binaries.ts";
import type { CoordinatorInstallation } from "./coordinator-host.ts";

/** Uploads the binaries for nodes with other CPU architectures, next to the coordinator's binary. */
export async function uploadOtherArchitectures(
  { shell }: CoordinatorHost,
  { binaryPath, debianPackage: packageName }: CoordinatorInstallation,
  targets: ReadonlyMap<Architecture | undefined, Omit<TargetBinary, "bytes">>,
  coordinatorArch: Architecture | undefined,
): Promise<void> {
  // If davit was installed from a Debian package, that package already contains these binaries.
  if (binaryPath === "" || packageName !== "") return;
  for (const [architecture, { path, sha256 }] of targets) {
    if (architecture === coordinatorArch || architecture === undefined) continue;
    const remotePath = `${binaryPath.slice(0, binaryPath.lastIndexOf("/"))}/davit-linux-${architecture}`;
    const { stdout } = await shell.exec(["sha256sum", remotePath], { root: true });
    if (stdout.startsWith(sha256)) continue;
    const { compressBinary, uploadBinary } = await import("#ssh/install/binary.ts");
    await uploadBinary(shell, remotePath, await compressBinary(path), { shouldTestRun: false });
  }
}
