// Looks up files and folders in a snapshot, which restic calls nodes. A folder may have millions of them, so the
// listing is filtered as it arrives. restic follows no link on the way.

import type { Attributes } from "../../copy/tar-headers.ts";
import { type Restic, resticError, type ResticHost } from "./restic.ts";

/** restic prints a mode as Go has it. These are its bits for setuid, setgid and sticky, each with that of Linux. */
const SPECIAL_MODE_BITS = [
  [1 << 23, 0o4000],
  [1 << 22, 0o2000],
  [1 << 20, 0o1000],
] as const;

export type SnapshotNode = Attributes & { readonly path: string; readonly type: string; readonly sizeBytes: number };

type NodeJson = Partial<Pick<SnapshotNode, "path" | "type" | "uid" | "gid" | "mode">> & {
  readonly size?: number;
  readonly mtime?: string;
};

/** `args` are those of `restic ls`. Returns the wanted nodes by their paths. */
export async function findNodes(
  restic: Restic<ResticHost>,
  args: readonly string[],
  isWanted: (node: SnapshotNode) => boolean,
): Promise<ReadonlyMap<string, SnapshotNode>> {
  const found = new Map<string, SnapshotNode>();
  const decoder = new TextDecoder();
  let partialLine = "";
  const output = (bytes: Uint8Array): void => {
    const lines = (partialLine + decoder.decode(bytes, { stream: true })).split("\n");
    partialLine = lines.pop() ?? "";
    for (const node of lines.flatMap(parseNode)) if (isWanted(node)) found.set(node.path, node);
  };
  const result = await restic.run(["ls", "--no-lock", "--json", ...args], { output, maxOutputChars: 0 });
  if (result.exitCode !== 0) throw resticError(result);
  return found;
}

function parseNode(line: string): readonly SnapshotNode[] {
  if (!line.startsWith("{")) return [];
  const { path, type, uid = 0, gid = 0, mode: goMode = 0, size = 0, mtime = "" } = JSON.parse(line) as NodeJson;
  if (path === undefined || type === undefined) return [];
  const mode = SPECIAL_MODE_BITS.reduce((sum, [bit, own]) => ((goMode & bit) === 0 ? sum : sum | own), goMode & 0o777);
  return [{ path, type, uid, gid, mode, sizeBytes: size, mtimeMs: Date.parse(mtime) || 0 }];
}
