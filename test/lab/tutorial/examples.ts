// Reads the examples with which the manual's pages begin, and compares their output with a terminal's. A block marked
// `console` has commands after "$ ", each followed by its output. A line "…" stands for lines that are left out.

export type Example = { readonly command: string; readonly output: readonly string[] };

const OMISSION = /^…$/m;
/** What differs from run to run: IDs, keys, numbers with their units, nodes, pauses, and where lines break. */
const VARYING: readonly (readonly [RegExp, string])[] = [
  // A slow update has passed its monitor time when its old tasks have stopped.
  [/^(\S+ is up \(.*|watching .* for an early crash)$/gm, ""],
  [/\s+/g, " "],
  [/\b([0-9a-z]{25}|[0-9a-z]{12}|[0-9a-f]{8}|(?<=replaced-)\w+|[0-9A-Z]{5}(-[0-9A-Z]{5})+)\b/g, "ID"],
  [/\d+([.,]\d+)*( ?(ms|s|min|[kKM]i?B|B)\b)?/g, "0"],
  [/n0(, n0)+/g, "n0"],
  [/with a pause of 0/g, "without a pause"],
];

export function readExamples(page: string): readonly Example[] {
  return [...page.matchAll(/^```console\n([^]*?)\n```$/gm)].flatMap(([, block = ""]) =>
    block.split(/^(?=\$ )/m).map((part) => {
      const [first = "", ...output] = part.trimEnd().split("\n");
      if (!first.startsWith("$ ")) throw new Error(`a block begins with output instead of a command: ${first}`);
      return { command: first.slice(2), output };
    }),
  );
}

/** Returns the page's block that begins with the comment "# compose.yaml". */
export function readComposeFile(page: string): string | undefined {
  return /^```yaml\n(# compose\.yaml\n[^]*?)^```$/m.exec(page)?.[1];
}

/** Whether the screen has exactly these words, apart from what varies and what is left out. */
export function matchesScreen(output: readonly string[], screen: string): boolean {
  const withoutVarying = (text: string): string =>
    VARYING.reduce((rest, [pattern, placeholder]) => rest.replaceAll(pattern, placeholder), text).trim();
  const pieces = output
    .join("\n")
    .split(OMISSION)
    .map((piece) => RegExp.escape(withoutVarying(piece)));
  return new RegExp(`^${pieces.join(".*")}$`).test(withoutVarying(screen));
}
