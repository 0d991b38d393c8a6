// Running functions get a new runtime only if its revision changes, so each state of its code needs its own revision.

import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { runtimeVersion } from "#core/model/functions/function.ts";
import { sources } from "#test/tidy/sources.ts";

/** The runtime's folder, and the rules that it shares with the command line. */
const RUNTIME_CODE = /^workers\/function\/|^src\/core\/model\/functions\//;
/** The digest of a released revision never changes. */
const DIGESTS: Readonly<Record<string, string>> = { "Bun 1, revision 4": "e062d3657dc98196" };

test("the code of the function runtime does not change without its revision", () => {
  const code = sources((path) => RUNTIME_CODE.test(path))
    .map(({ text }) => text.replaceAll(/^\s*(\/\/|\/\*\*|\*).*|^import [^;]*;/gm, "").replaceAll(/\s+/g, " "))
    .join("");
  expect(
    createHash("sha256").update(code).digest("hex").slice(0, 16),
    "write the new digest here. If this revision is released, first increase it in src/core/model/functions/function.ts",
  ).toBe(DIGESTS[runtimeVersion("1")]);
});
