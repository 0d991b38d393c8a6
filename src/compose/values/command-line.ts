// Reads a command line. A list is used unchanged, and a string is split as a shell would split it. Pure.

import { type ComposeNode, nonNull } from "../tree/node.ts";
import type { ComposeReader } from "./reader.ts";
import { splitWords } from "./values.ts";

/** Returns undefined if the key has no value. An empty list clears the image's default command. */
export function readCommandLine(
  reader: ComposeReader,
  node: ComposeNode | undefined,
  path: string,
): readonly string[] | undefined {
  if (node === undefined || nonNull(node) === undefined) return undefined;
  if (node.kind !== "scalar") return reader.textList(node, path);
  return splitWords(node.text) ?? reader.reportProblem(node.at, path, "has no closing quote");
}
