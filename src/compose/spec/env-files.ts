// Reads `env_file` and `label_file` of a service. These are files of NAME=value lines on the machine where the command
// runs. Pure except for reading files.

import { type ReadFile, textOfFile } from "../tree/disk.ts";
import { type EnvFile, parseEnvFile, parseRawEnvFile } from "../tree/env-file.ts";
import type { Environment } from "../tree/interpolate.ts";
import { type ComposeNode, get, type MapNode, nonNull } from "../tree/node.ts";
import { absolutePath } from "../tree/paths.ts";
import type { ComposeReader } from "../values/reader.ts";

/**
 * Limit on the total size of a stack's env and label files. A file is counted again each time it is referenced. A stack
 * above this limit would be too large to send to the coordinator anyway.
 */
export const MAX_ENV_CHARS = 16 * 1024 * 1024;

export type EnvFileContext = {
  readonly reader: ComposeReader;
  readonly readFile: ReadFile;
  readonly directory: string;
  /** Used for interpolation in values, and for names without a value. */
  readonly environment: Environment;
  /** The remaining part of MAX_ENV_CHARS, shared by all services. */
  readonly envCharBudget: { remaining: number };
};

/** Returns the variables of all env files. Later files override earlier ones. */
export function readEnvFiles(context: EnvFileContext, node: ComposeNode | undefined, path: string): Environment {
  const { reader, environment } = context;
  const values: Record<string, string> = {};
  for (const [index, item] of itemsOf(node).entries()) {
    const keyPath = `${path}[${index}]`;
    const map = item.kind === "map" ? reader.section(item, keyPath, "services.*.env_file") : undefined;
    const isRequired = reader.bool(get(map, "required"), `${keyPath}.required`) ?? true;
    const format = reader.oneOf(get(map, "format"), `${keyPath}.format`, ["raw"]);
    const file = reader.text(map === undefined ? item : get(map, "path"), keyPath);
    const parse = (text: string): EnvFile =>
      format === "raw" ? parseRawEnvFile(text, environment) : parseEnvFile(text, environment, values);
    if (file === undefined) reader.reportProblem(item.at, keyPath, "needs 'path', the file to read");
    else Object.assign(values, readValuesFile(context, item, keyPath, file, isRequired, parse));
  }
  return values;
}

/** Returns the labels of all label files. Later files override earlier ones. */
export function readLabelFiles(context: EnvFileContext, node: ComposeNode | undefined, path: string): Environment {
  const labels: Record<string, string> = {};
  for (const [index, item] of itemsOf(node).entries()) {
    const keyPath = `${path}[${index}]`;
    const file = context.reader.text(item, keyPath);
    const parse = (text: string): EnvFile => parseEnvFile(text, {}, labels);
    if (file !== undefined) Object.assign(labels, readValuesFile(context, item, keyPath, file, true, parse));
  }
  return labels;
}

function itemsOf(node: ComposeNode | undefined): readonly ComposeNode[] {
  if (node === undefined || nonNull(node) === undefined) return [];
  return node.kind === "list" ? node.items : [node];
}

function readValuesFile(
  { reader, readFile, directory, environment, envCharBudget }: EnvFileContext,
  item: ComposeNode | MapNode,
  keyPath: string,
  file: string,
  isRequired: boolean,
  parse: (text: string) => EnvFile,
): Environment {
  // Skip the file if the size limit is already exceeded; that problem was reported before.
  if (envCharBudget.remaining < 0) return {};
  const content = readFile(absolutePath(file, directory, environment["HOME"]));
  if (content.kind === "missing" && !isRequired) return {};
  const decoded = textOfFile(content);
  if ("error" in decoded) {
    const hint =
      content.kind === "missing" && keyPath.includes(".env_file[")
        ? `: create it, or write {path: ${file}, required: false}`
        : "";
    reader.reportProblem(item.at, keyPath, `'${file}' ${decoded.error}${hint}`);
    return {};
  }
  const parsed = parse(decoded.text);
  // Variables can make the values much longer than the file.
  const valueChars = Object.values(parsed.values).reduce((sum, value) => sum + value.length, 0);
  envCharBudget.remaining -= Math.max(decoded.text.length, valueChars);
  if (envCharBudget.remaining < 0) {
    reader.reportProblem(
      item.at,
      keyPath,
      `'${file}': the env files of all services are larger than ${MAX_ENV_CHARS / 1_048_576} MiB together: mount a config instead`,
    );
    return {};
  }
  for (const { line, message } of parsed.problems) reader.reportProblem({ file, line, column: 1 }, keyPath, message);
  for (const { line, message } of parsed.warnings) reader.reportWarning({ file, line, column: 1 }, keyPath, message);
  return parsed.values;
}
