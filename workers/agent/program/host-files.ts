// Decides which files of the host a program sees in its sandbox: programs, libraries and settings, all read-only. The
// sandbox starts as an empty folder, so data, home folders and the sockets in /run are absent. Pure.

import { isInside, isPlainPath, SANDBOX_HOST_FOLDERS } from "#core/model/services/program.ts";
import { EngineError } from "#ports/container-engine.ts";

export type HostEntry =
  | { readonly kind: "link"; readonly to: string }
  | { readonly kind: "file" }
  | { readonly kind: "folder"; readonly list: () => readonly string[] };

/** Returns undefined for a path that does not exist, or that not every user may use. */
export type ReadHostEntry = (path: string) => HostEntry | undefined;

/** How a path gets into the sandbox. The small files in /etc are copied, because each mount slows down the start. */
export type VisiblePath =
  | { readonly kind: "mount" | "copy"; readonly path: string }
  | { readonly kind: "link"; readonly path: string; readonly to: string };

const HIDDEN_PATHS: ReadonlySet<string> = new Set(["/etc/davit", "/etc/docker", "/etc/wireguard"]);

/**
 * `targets` are the paths at which the program has its own files. A folder that contains a target is mounted entry by
 * entry, because the mount point would otherwise be created in the host's folder.
 */
export function visibleHostPaths(read: ReadHostEntry, targets: readonly string[]): readonly VisiblePath[] {
  const visit = (path: string): readonly VisiblePath[] => {
    const entry = targets.includes(path) || HIDDEN_PATHS.has(path) || !isPlainPath(path) ? undefined : read(path);
    if (entry === undefined) return [];
    const target = targets.find((candidate) => isInside(candidate, path));
    if (target === undefined && entry.kind === "link") return [{ ...entry, path }];
    if (target === undefined)
      return [{ kind: entry.kind === "file" && isInside(path, "/etc") ? "copy" : "mount", path }];
    if (entry.kind === "folder") return entry.list().flatMap((name) => visit(`${path}/${name}`));
    throw new EngineError(
      "invalid",
      `cannot mount ${target} for a program: ${path} is a ${entry.kind} on this node. Choose another target`,
    );
  };
  return SANDBOX_HOST_FOLDERS.flatMap(visit);
}
