// Installs the coordinator's binary on this machine. Binaries for nodes with other CPU architectures are installed too,
// if they are in the same directory as the running binary.

import {
  chmodSync,
  copyFileSync,
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { DavitError } from "#core/base/errors.ts";
import { renameDurably } from "#disk/sync.ts";
import { readFileOrEmpty } from "#ssh/base/local-file.ts";
import { AGENT_BINARY, FALLBACK_BINARY, INSTALLED_BINARY } from "#ssh/base/paths.ts";
import { type CliContext, printResult } from "../../base/context.ts";
import { UNIT_PATH } from "./service.ts";
import { DEBIAN_BINARY_PATH } from "./unit.ts";

const AGENT_BINARY_PATTERN = /^davit-linux-(x64|arm64)$/;

/** Installs the running binary, and returns the path that the service must start. */
export function installBinary(context: CliContext): string {
  const runningBinary = process.execPath;
  if (runningBinary === DEBIAN_BINARY_PATH) return runningBinary;
  if (existsSync(DEBIAN_BINARY_PATH))
    throw new DavitError(
      "in_use",
      "cannot install this binary: the coordinator on this machine belongs to the Debian package davit",
      {
        hint: "install the package of this version with apt. Or remove the package first (`apt remove davit`): the data stays",
      },
    );
  const path =
    lstatSync(INSTALLED_BINARY, { throwIfNoEntry: false })?.isSymbolicLink() === true
      ? FALLBACK_BINARY
      : INSTALLED_BINARY;
  if (readFileOrEmpty(UNIT_PATH).includes(`ExecStart=${AGENT_BINARY} `)) keepEarlierBinaries(path);
  copyBinary(context, runningBinary, path);
  const agentBinaries = readdirSync(dirname(runningBinary)).filter(
    (name) => AGENT_BINARY_PATTERN.test(name) && name !== basename(runningBinary),
  );
  for (const name of agentBinaries) copyBinary(context, join(dirname(runningBinary), name), join(dirname(path), name));
  return path;
}

/**
 * A unit may still name the agent's path, which was the fallback once. Its binaries get a place at the new path,
 * so that `davit upgrade --back` finds them.
 */
function keepEarlierBinaries(path: string): void {
  for (const suffix of [".previous", ""])
    if (existsSync(AGENT_BINARY + suffix) && !existsSync(path + suffix))
      copyAtomically(AGENT_BINARY + suffix, path + suffix);
}

/** Copies one binary. The previous binary is kept next to it, for `davit upgrade --back`. */
function copyBinary(context: CliContext, from: string, to: string): void {
  if (from === to || hasSameContent(from, to)) return printResult(context, `${to} is up to date`);
  if (existsSync(to)) {
    rmSync(`${to}.previous`, { force: true });
    linkSync(to, `${to}.previous`);
  }
  copyAtomically(from, to);
  printResult(context, `installed ${to}`);
}

function copyAtomically(from: string, to: string): void {
  mkdirSync(dirname(to), { recursive: true });
  copyFileSync(from, `${to}.new`);
  chmodSync(`${to}.new`, 0o755);
  renameDurably(`${to}.new`, to);
}

function hasSameContent(path: string, otherPath: string): boolean {
  return existsSync(otherPath) && readFileSync(path).equals(readFileSync(otherPath));
}

/**
 * Removes the binaries of an earlier `davit install`, because they would shadow the Debian package's binary in `PATH`.
 * `unitText` is the text of the systemd unit that started them.
 */
export function removeInstalledBinaries(context: CliContext, unitText: string): void {
  const path = [INSTALLED_BINARY, FALLBACK_BINARY].find((candidate) => unitText.includes(`ExecStart=${candidate} `));
  if (path === undefined) return;
  const names = readdirSync(dirname(path)).filter((name) => /^davit(-linux-(x64|arm64))?(\.previous)?$/.test(name));
  for (const name of names) rmSync(join(dirname(path), name));
  printResult(context, `removed ${path}: the Debian package provides /usr/bin/davit`);
}

export function checkIsBuiltBinary(command: string): void {
  if (!import.meta.url.startsWith("file:///$bunfs/"))
    throw new DavitError("not_supported", "cannot install davit: this is not a built binary", {
      hint: `build it (\`npm run build\`), then run dist/davit-linux-… ${command}`,
    });
}
