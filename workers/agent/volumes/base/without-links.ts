// Keeps a program that runs as root inside a volume. restic and rsync open files by their whole path, so a container
// that replaces a folder with a link at the right moment would make them read the node's files. A snapshot with links
// could likewise make a restore write outside its volume.

import { readFileSync } from "node:fs";
import withoutLinksScript from "./without-links.sh" with { type: "text" };

const CAP_SYS_ADMIN = 1n << 21n;

/** Returns a command that runs `argv`, and follows no link in these folders. A folder must come before those inside it. */
export function withoutLinksIn(folders: readonly string[], argv: readonly string[]): readonly string[] {
  if (folders.length === 0 || !mayMount()) return argv;
  // As a slave, the namespace does not keep a disk busy that is unmounted on the node.
  const unshare = ["unshare", "--mount", "--propagation=slave"];
  const mounts = folders.flatMap((folder) => ["sh", "-c", withoutLinksScript, "davit-without-links", folder]);
  return [...unshare, ...mounts, ...argv];
}

/** An agent on a node always may. The same code also runs in unit tests without root. */
function mayMount(): boolean {
  const [, capabilities = "0"] = /^CapEff:\s*(\w+)/m.exec(readFileSync("/proc/self/status", "utf8")) ?? [];
  return (BigInt(`0x${capabilities}`) & CAP_SYS_ADMIN) !== 0n;
}
