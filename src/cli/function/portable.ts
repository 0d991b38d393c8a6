// Removes from a bundle what depends on where the project lies and where the command runs. So unchanged sources replace no task, whoever deploys
// them. The bundler writes paths relative to the current directory.

import { basename, dirname, relative, resolve } from "node:path";

export type SourceMap = {
  readonly sources: readonly string[];
  readonly sourcesContent: readonly (string | null)[];
  readonly mappings: string;
};

/** What follows `column` in a line has moved `by` characters. */
type Shift = { readonly column: number; readonly by: number };

/** `inputs`: the bundled files; `folder`: that of the function's file. */
export async function portable(
  code: string,
  map: SourceMap,
  inputs: readonly string[],
  folder: string,
): Promise<{ readonly code: string; readonly map: string }> {
  const comments = new Set(inputs.flatMap((name) => [`// ${name}`, `/* ${name} */`]));
  const invented = await namesAfterFolders(inputs, folder);
  // a word that occurs in the sources may be the user's own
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
  // stack traces need places only, and the texts would double the size
  const sourcesContent = sources.map(() => "");
  return {
    code: lines.join("\n"),
    map: JSON.stringify({ version: 3, sources, sourcesContent, mappings: mappings.join(";"), names: [] }),
  };
}

/** The bundler names the variables of shop/index.ts shop_default, exports_shop and so on. It is asked how it spells each folder. */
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

/** One line of a source map. Each segment starts with twice its distance from the one before, in base 32 with the lowest digit first. Pure. */
export function shifted(segments: string, shifts: readonly Shift[]): string {
  let to = 0;
  return segments.replaceAll(/(?<=^|,)[g-z0-9+/]*[A-Za-f]/g, (digits) => {
    const from = to;
    to += digits.split("").reduceRight((sum, digit) => sum * 32 + (DIGITS.indexOf(digit) % 32), 0) / 2;
    const between = shifts.filter(({ column }) => column >= from && column < to);
    return digitsOf(2 * between.reduce((sum, { by }) => sum + by, to - from));
  });
}

/** All digits but the last have 32 added. */
function digitsOf(value: number): string {
  return value < 32 ? DIGITS.charAt(value) : DIGITS.charAt(32 + (value % 32)) + digitsOf(Math.floor(value / 32));
}
