// Removes machine-specific paths from a bundle. The bundler's output depends on the project's location and on the
// current directory. Without these paths, the same sources give the same bundle on every machine, so deploying
// unchanged sources does not replace any task.

import { basename, dirname, relative, resolve } from "node:path";

export type SourceMap = {
  readonly sources: readonly string[];
  readonly sourcesContent: readonly (string | null)[];
  readonly mappings: string;
};

/** The text after `column` in a line has moved by `offset` characters. */
type Shift = { readonly column: number; readonly offset: number };

/** `sourceFolder` contains the serverless function's source file. */
export async function makePortable(
  code: string,
  map: SourceMap,
  bundledFiles: readonly string[],
  sourceFolder: string,
): Promise<{ readonly code: string; readonly map: string }> {
  const pathComments = new Set(bundledFiles.flatMap((name) => [`// ${name}`, `/* ${name} */`]));
  const generatedNamePattern = await folderDerivedNamePattern(bundledFiles, sourceFolder);
  // An identifier that occurs in the sources may be the user's own, so it is not renamed.
  const generatedNames = [...new Set(code.match(generatedNamePattern))].filter(
    (identifier) => !map.sourcesContent.some((text) => text?.includes(identifier) === true),
  );
  const mappings = map.mappings.split(";");
  const lines = code
    .replace(/\/\/# debugId=\w+\s*$/, "")
    .split("\n")
    .map((line, lineIndex) => {
      if (pathComments.has(line)) return "";
      const shifts: Shift[] = [];
      const renamed = line.replaceAll(generatedNamePattern, (identifier, column: number) => {
        const name = generatedNames.includes(identifier)
          ? `$davit_index${generatedNames.indexOf(identifier)}`
          : identifier;
        shifts.push({ column, offset: name.length - identifier.length });
        return name;
      });
      if (shifts.length > 0 && mappings[lineIndex] !== undefined)
        mappings[lineIndex] = shiftMappings(mappings[lineIndex], shifts);
      return renamed;
    });
  const sources = map.sources.map((name) =>
    relative(sourceFolder, name).replace(/^.*\/node_modules\//, "node_modules/"),
  );
  // Stack traces need only positions, and the source texts would double the size.
  const sourcesContent = sources.map(() => "");
  return {
    code: lines.join("\n"),
    map: JSON.stringify({ version: 3, sources, sourcesContent, mappings: mappings.join(";"), names: [] }),
  };
}

/**
 * Returns a pattern for identifiers that the bundler derives from folder names, such as `shop_default` and
 * `exports_shop` for `shop/index.ts`. A trial build shows how the bundler spells each folder name.
 */
async function folderDerivedNamePattern(bundledFiles: readonly string[], folder: string): Promise<RegExp> {
  const patterns = ["(?!)"];
  for (const path of bundledFiles.map((name) => resolve(name))) {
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

const BASE64_DIGITS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/**
 * Applies column shifts to one line of source map mappings. Each segment starts with its column distance from the
 * previous segment, encoded as a VLQ: the value is doubled (the lowest bit is the sign) and written in base 32, lowest
 * digit first. Pure.
 */
export function shiftMappings(segments: string, shifts: readonly Shift[]): string {
  let segmentColumn = 0;
  return segments.replaceAll(/(?<=^|,)[g-z0-9+/]*[A-Za-f]/g, (digits) => {
    const previousColumn = segmentColumn;
    segmentColumn +=
      digits.split("").reduceRight((sum, digit) => sum * 32 + (BASE64_DIGITS.indexOf(digit) % 32), 0) / 2;
    const shiftsInRange = shifts.filter(({ column }) => column >= previousColumn && column < segmentColumn);
    return encodeVlq(2 * shiftsInRange.reduce((sum, { offset }) => sum + offset, segmentColumn - previousColumn));
  });
}

/** Encodes a number as VLQ digits. All digits but the last have the continuation bit (32) set. */
function encodeVlq(value: number): string {
  return value < 32
    ? BASE64_DIGITS.charAt(value)
    : BASE64_DIGITS.charAt(32 + (value % 32)) + encodeVlq(Math.floor(value / 32));
}
