// Installs the coordinator's binary on this machine, together with the binaries next to it for nodes with other CPU
// architectures.

import {
  chmodSync,
  copyFileSync,
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { DavitError } from "../../core/model/errors.ts";
import { type CliContext, say } from "../context.ts";
import { PACKAGED_BINARY } from "./unit.ts";

const USUAL = "/usr/local/bin/davit";
/** Used if the default path is a symlink, which means that another installer, usually npm, owns it. */
const OTHER = "/usr/local/lib/davit/davit";
const AGENT = /^davit-linux-(x64|arm64)$/;

/** Installs the running binary, and returns the path that the service must start. */
export function placeBinary(context: CliContext): string {
  const own = process.execPath;
  if (own === PACKAGED_BINARY) return own;
  if (existsSync(PACKAGED_BINARY))
    throw new DavitError(
      "in_use",
      "cannot install this binary: the coordinator on this machine belongs to the Debian package davit",
      {
        wayOut:
          "install the package of this version with apt. Or remove the package first (apt remove davit): the data stays",
      },
    );
  const path = lstatSync(USUAL, { throwIfNoEntry: false })?.isSymbolicLink() === true ? OTHER : USUAL;
  bring(context, own, path);
  const others = readdirSync(dirname(own)).filter((name) => AGENT.test(name) && name !== basename(own));
  for (const name of others) bring(context, join(dirname(own), name), join(dirname(path), name));
  return path;
}

/** Copies one binary atomically. The previous binary is kept next to it, for `davit upgrade --back`. */
function bring(context: CliContext, from: string, to: string): void {
  if (from === to || hasSameContent(from, to)) return say(context, `${to} is up to date`);
  mkdirSync(dirname(to), { recursive: true });
  if (existsSync(to)) {
    rmSync(`${to}.previous`, { force: true });
    linkSync(to, `${to}.previous`);
  }
  copyFileSync(from, `${to}.new`);
  chmodSync(`${to}.new`, 0o755);
  renameSync(`${to}.new`, to);
  say(context, `installed ${to}`);
}

function hasSameContent(path: string, other: string): boolean {
  return existsSync(other) && readFileSync(path).equals(readFileSync(other));
}

/**
 * Removes the binaries of an earlier `davit install`, which would shadow the package's binary in PATH. `unit` is the
 * text of the unit that started them.
 */
export function removeInstalled(context: CliContext, unit: string): void {
  const path = [USUAL, OTHER].find((place) => unit.includes(`ExecStart=${place} `));
  if (path === undefined) return;
  const names = readdirSync(dirname(path)).filter((name) => /^davit(-linux-(x64|arm64))?(\.previous)?$/.test(name));
  for (const name of names) rmSync(join(dirname(path), name));
  say(context, `removed ${path}: the package has /usr/bin/davit`);
}
