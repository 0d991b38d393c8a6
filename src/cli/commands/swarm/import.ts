// Runs `davit swarm import`: reads the Swarm, writes its files, asks for the values of secrets, and prints the report.
// A second run on the same folder keeps the secret values that are already in that folder.

import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { hashBytes, readDiskFile } from "#compose-disk/read-file.ts";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { type UsedSecret, usedSecrets } from "#swarm-import/data.ts";
import { type Files, filesOf, findRefusals } from "#swarm-import/files.ts";
import { translateSwarm } from "#swarm-import/translate.ts";
import { type CliContext, printInfo, printVerbatim } from "../../base/context.ts";
import { parseManager, readSwarm } from "./read-swarm.ts";
import { renderReport, REPORT_TITLE } from "./report.ts";

export type ImportFlags = { readonly from: string; readonly output: string };

const REPORT_FILE = "report.txt";

export async function importSwarm(context: CliContext, { from, output }: ImportFlags): Promise<void> {
  const manager = parseManager(from);
  printInfo(context, `reading the Swarm at ${from}`);
  const swarm = await readSwarm(context, manager);
  if (swarm.services.length === 0)
    throw new DavitError("not_found", `cannot import the Swarm at ${from}: it has no services`, {
      hint: "check the address. Nothing was written",
    });
  const translation = translateSwarm(swarm);
  const files = filesOf(translation);
  const folder = resolve(context.cwd, output);
  checkNothingIsOverwritten(folder, output, files);
  for (const [path, contents] of files) writeFile(folder, path, contents);
  const missingSecrets = await askForSecrets(context, folder, usedSecrets(swarm));
  const refusals = findRefusals(translation, files, { hash: hashBytes, nextRunTime: await context.loadNextRunTime() });
  const report = renderReport({ swarm, translation, missingSecrets, refusals, manager });
  writeFile(folder, REPORT_FILE, `${report}\n`);
  printVerbatim(context, report);
  const reportPath = join(output, REPORT_FILE);
  if (refusals.length > 0)
    throw new DavitError("not_supported", "davit cannot deploy all files as they are", {
      hint: `all files are written. Edit them as ${reportPath} says`,
    });
  const missing =
    missingSecrets.length === 0 ? "" : `; no value yet for ${missingSecrets.map(({ name }) => name).join(", ")}`;
  printInfo(context, `\nwrote ${output}, with this report in ${reportPath}${missing}`);
}

function checkNothingIsOverwritten(folder: string, output: string, files: Files): void {
  const differs = (path: string, isSame: (bytes: Buffer) => boolean): boolean => {
    const present = readDiskFile(join(folder, path));
    return present.kind === "file" ? !isSame(Buffer.from(present.bytes)) : present.kind !== "missing";
  };
  const paths = [...files]
    .filter(([path, contents]) => differs(path, (bytes) => bytes.equals(contents)))
    .map(([path]) => path);
  if (differs(REPORT_FILE, (bytes) => bytes.toString().startsWith(REPORT_TITLE))) paths.push(REPORT_FILE);
  if (paths.length > 0)
    throw new DavitError("already_exists", `cannot write ${output}: it has other contents in ${paths.join(", ")}`, {
      hint: "choose another folder with --output, or move these files. Nothing was written",
    });
}

/**
 * Prompts for the values of secrets, and returns the secrets that still have no value. An empty file counts as no
 * value, because a failed `ssh … > FILE` leaves an empty file behind.
 */
async function askForSecrets(
  context: CliContext,
  folder: string,
  secrets: readonly UsedSecret[],
): Promise<readonly UsedSecret[]> {
  const unknown = secrets.filter(({ path }) => {
    const file = readDiskFile(join(folder, path));
    return file.kind === "missing" || (file.kind === "file" && file.bytes.length === 0);
  });
  if (!context.canPrompt || unknown.length === 0) return unknown;
  printInfo(
    context,
    "Swarm does not show the values of secrets. Press Enter to get a command that copies one instead.",
  );
  const missing: UsedSecret[] = [];
  for (const [at, secret] of unknown.entries()) {
    const value = await context.prompt(`value of ${secret.name}: `, { hidden: true });
    if (value === undefined) return [...missing, ...unknown.slice(at)];
    if (value === "") missing.push(secret);
    else writeFile(folder, secret.path, value);
  }
  return missing;
}

/**
 * Writes a file that only the user can read, because variables and configs can hold passwords too. The content goes to
 * a temporary file first, so that an interrupted import leaves no partial file.
 */
function writeFile(folder: string, path: string, contents: string | Uint8Array): void {
  const file = join(folder, path);
  const temporaryPath = `${file}~davit`;
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
    writeFileSync(temporaryPath, contents, { mode: 0o600 });
    renameSync(temporaryPath, file);
  } catch (cause) {
    throw new DavitError("storage_failed", `cannot write ${file}: ${reasonOf(cause)}`, {
      hint: "choose a folder that you can write to, with --output",
      cause,
    });
  }
}
