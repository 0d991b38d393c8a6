// Defines programs: services that run under systemd on a node instead of in a container. A program is a service with a
// reserved image name, and its files are a mounted folder, so versions, rollouts and uploads work as for any other
// service. Pure.

import type { ContainerSpec } from "./service-spec.ts";

/**
 * The reserved image name of programs. Nodes create this image themselves. It is used for a placeholder container that
 * holds a program's network address.
 */
export const PROGRAM_IMAGE = "davit:program";
/** Where a program finds the files that were deployed with it. */
export const PROGRAM_FOLDER = "/program";

/** The folders of its node that a sandboxed program can read. */
export const SANDBOX_HOST_FOLDERS = ["/bin", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/opt", "/sbin", "/usr"];

/** The Compose names of the limits that a program can have. systemd calls each `Limit` plus the name in capitals. */
export const PROGRAM_ULIMITS: ReadonlySet<string> = new Set(
  "as core cpu data fsize locks memlock msgqueue nofile nproc rss rtprio rttime sigpending stack".split(" "),
);

export function isProgram({ image }: { readonly image: string }): boolean {
  return image === PROGRAM_IMAGE;
}

/** `privileged: true` runs a program outside its sandbox. */
export function isSandboxed({ runtime }: Pick<ContainerSpec, "runtime">): boolean {
  return runtime.privileged !== true;
}

/** Whether systemd accepts this name for an environment variable. It drops variables with other names. */
export function isVariableName(name: string): boolean {
  return /^[A-Za-z_]\w*$/.test(name);
}

/** Whether the path is absolute and normalised, and needs no quoting in a setting of systemd. */
export function isPlainPath(path: string): boolean {
  return path === "/" || (/^(\/[\w@+=,.-]+)+$/.test(path) && !/\/\.\.?(\/|$)/.test(path));
}

/** Whether `path` is strictly inside `folder`. Both are normalised. */
export function isInside(path: string, folder: string): boolean {
  return path !== folder && path.startsWith(folder === "/" ? "/" : `${folder}/`);
}
