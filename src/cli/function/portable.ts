// Makes a bundle independent of the project's location and of the current directory, to which the bundler's paths are
// relative. Unchanged sources then give the same bundle, so no task is replaced, whoever deploys them.

import { basename, dirname, relative, resolve } from "node:path";

export type SourceMap = {
  readonly sources: readonly string[];
  readonly sourcesContent: readonly (string | null)[];
  readonly mappings: string;
};

/** The text after `column` in a line has moved by `offset` characters. */
type Shift = { readonly column: number; readonly by: number };

/** `inputs` are the bundled files. `folder` contains the function's source file. */
export async function portable(
  code: string,
  map: SourceMap,
  inputs: readonly string[],
  folder: string,
): Promise<{ readonly code: string; readonly map: string }> {
  const comments = new Set(inputs.flatMap((name) => [`// ${name}`, `/* ${name} */`]));
  const invented = await namesAfterFolders(inputs, folder);
  // An identifier that occurs in the sources may be the user's own, so it is not renamed.
  const words = [...new Set(code.match(invented))].filter(
    (word) => !map.sourcesContent.some((text) => text?.includes(word) === true),
  );
  const mappings = map.mappings.split(";");
  const lines = code
    .replace(/\/\/# debugId=\w+\s*$/, "")
    .split("\n")
    .map((line, at) => {
      if (comments.has(line)) return "";
      const shifts: Shift[] = [];
      const renamed = line.replaceAll(invented, (word, column: number) => {
        const name = words.includes(word) ? `$davit_index${words.indexOf(word)}` : word;
        shifts.push({ column, by: name.length - word.length });
        return name;
      });
      if (shifts.length > 0 && mappings[at] !== undefined) mappings[at] = shifted(mappings[at], shifts);
      return renamed;
    });
  const sources = map.sources.map((name) => relative(folder, name).replace(/^.*\/node_modules\//, "node_modules/"));
  // Stack traces need only positions, and the source texts would double the size.
  const sourcesContent = sources.map(() => "");
  return {
    code: lines.join("\n"),
    map: JSON.stringify({ version: 3, sources, sourcesContent, mappings: mappings.join(";"), names: [] }),
  };
}

/**
 * Returns a pattern for identifiers that the bundler derives from folder names, such as shop_default and exports_shop
 * for shop/index.ts. A trial build shows how it spells each folder name.
 */
async function namesAfterFolders(inputs: readonly string[], folder: string): Promise<RegExp> {
  const patterns = ["(?!)"];
  for (const path of inputs.map((name) => resolve(name))) {
    if (!/^index\.[cm]?[jt]sx?$/.test(basename(path)) || !`${folder}/`.startsWith(`${dirname(path)}/`)) continue;
    const { outputs } = await Bun.build({
      entrypoints: [path],
      files: { [path]: "export default {};" },
      target: "bun",
    });
    const name = /^var _?(\S*)_default/m.exec((await outputs[0]?.text()) ?? "")?.[1];
    if (name !== undefined)
      patterns.push(`_?${RegExp.escape(name)}_default`, `(?:exports|import|init|require)__?${RegExp.escape(name)}`);
  }
  return new RegExp(`(?<![\\w$])(?:${patterns.join("|")})\\d*(?![\\w$])`, "g");
}

const DIGITS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/**
 * Applies column shifts to one line of source map mappings. Each segment starts with twice its distance from the
 * previous one, in base 32 with the lowest digit first (VLQ). Pure.
 */
export function shifted(segments: string, shifts: readonly Shift[]): string {
  let to = 0;
  return segments.replaceAll(/(?<=^|,)[g-z0-9+/]*[A-Za-f]/g, (digits) => {
    const from = to;
    to += digits.split("").reduceRight((sum, digit) => sum * 32 + (DIGITS.indexOf(digit) % 32), 0) / 2;
    const between = shifts.filter(({ column }) => column >= from && column < to);
    return digitsOf(2 * between.reduce((sum, { by }) => sum + by, to - from));
  });
}

/** Encodes a number as VLQ digits. All digits but the last have the continuation bit (32) set. */
function digitsOf(value: number): string {
  return value < 32 ? DIGITS.charAt(value) : DIGITS.charAt(32 + (value % 32)) + digitsOf(Math.floor(value / 32));
}
