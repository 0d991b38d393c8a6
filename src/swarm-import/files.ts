// Renders the Compose and config files that an import from Docker Swarm writes, and checks them as `davit deploy` will.
// Pure.

import { type LoadInput, loadStack } from "#compose/load.ts";
import { renderComposeValue } from "#compose/render.ts";
import type { ReadFile } from "#compose/tree/disk.ts";
import { renderProblem } from "#compose/tree/node.ts";
import { DavitError } from "#core/base/errors.ts";
import { idSourceFrom } from "#core/base/ids.ts";
import { checkStack } from "#core/commands/checks/check-spec.ts";
import type { Translation } from "./translate.ts";
import type { Fields } from "./values.ts";

/** The files' contents by path. Paths are relative to the import's output folder. */
export type Files = ReadonlyMap<string, Uint8Array>;

const STOPPED_COMMENT =
  "# With -f compose.yaml -f stopped.yaml, `davit deploy` creates the volumes and starts nothing.\n";

export function filesOf({ stacks }: Translation): Files {
  const yaml = (fields: Fields, comment = ""): Uint8Array => Buffer.from(comment + renderComposeValue(fields));
  const files = new Map<string, Uint8Array>([["secrets/.gitignore", Buffer.from("*\n")]]);
  for (const { name, compose, stopped, configFiles } of stacks) {
    files.set(`${name}/compose.yaml`, yaml(compose));
    if (stopped !== undefined) files.set(`${name}/stopped.yaml`, yaml(stopped, STOPPED_COMMENT));
    for (const [path, data] of configFiles) files.set(`${name}/${path}`, Buffer.from(data, "base64"));
  }
  return files;
}

type Tools = Pick<LoadInput, "hash" | "nextRunTime">;

/** Loads a stack's Compose file. Each secret counts as if it had a value. */
export function loadImported(stack: string, files: Files, tools: Tools): ReturnType<typeof loadStack> {
  const read: ReadFile = (path) => {
    const bytes = path.startsWith("/secrets/") ? Buffer.from("value") : files.get(path.slice(1));
    return bytes === undefined ? { kind: "missing" } : { kind: "file", bytes, isExecutable: false };
  };
  const name = `${stack}/compose.yaml`;
  const file = { name, path: `/${name}`, text: new TextDecoder().decode(files.get(name)) };
  const variables = { values: {}, origins: {} };
  return loadStack({ ...tools, files: [file], directory: `/${stack}`, variables, profiles: [], read });
}

/** Returns the errors with which any cluster would refuse the files. */
export function findRefusals({ stacks }: Translation, files: Files, tools: Tools): readonly string[] {
  const { hash: hashBytes, nextRunTime } = tools;
  const hash = (text: string): string => hashBytes(Buffer.from(text));
  const context = { nowMs: 0, newId: idSourceFrom("import"), hash, hashBytes, nextRunTime };
  return stacks.flatMap(({ name }) => {
    const { stack, problems } = loadImported(name, files, tools);
    if (stack === undefined) return problems.map(renderProblem);
    try {
      checkStack(stack, [], context);
      return [];
    } catch (error) {
      if (!(error instanceof DavitError)) throw error;
      const details = error.details.map(({ where = "", message }) => `${where}: ${message}`);
      return (details.length > 0 ? details : [error.message]).map((text) => `${name}/compose.yaml: ${text}`);
    }
  });
}
