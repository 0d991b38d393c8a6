// Tests that env files are parsed as Docker Compose parses them. Each case was compared with Docker Compose.

import { array, assert as check, constantFrom, property, string as anyString } from "fast-check";
import { describe, expect, test } from "vitest";
import { textOfFile } from "#compose/tree/disk.ts";
import { parseEnvFile, parseRawEnvFile } from "#compose/tree/env-file.ts";
import { load, problems, warnings, web } from "./harness.ts";

const SHELL = { TAG: "from-shell" };
const read = (text: string) => parseEnvFile(text, SHELL).values;

describe("env files", () => {
  test.each([
    ["A=1\n  B = 2\nexport C=3\nexport\tD=4", { A: "1", B: "2", C: "3", D: "4" }],
    ["A: 1\nB:2\nURL: http://x:80/a=b", { A: "1", B: "2", URL: "http://x:80/a=b" }],
    ["A.b=1\nA-b=2\nA[0]=3\n1A=4\nÄ=5", { "A.b": "1", "A-b": "2", "A[0]": "3", "1A": "4", Ä: "5" }],
    ["A=x y\nB=a # c\nC=a#b\nD=#x\nE= # x\nF=\nG=", { A: "x y", B: "a", C: "a#b", D: "#x", E: "# x", F: "", G: "" }],
    ['A="a # b" # c\nB=\'a\'#c\nC=""', { A: "a # b", B: "a", C: "" }],
    [
      String.raw`A='it\'s'` + "\n" + String.raw`B='a\nb\\'` + "\n" + String.raw`C='$A'`,
      { A: "it's", B: String.raw`a\nb\\`, C: "$A" },
    ],
    [String.raw`A="a\tb\"c\\d\$A\x\0101"`, { A: 'a\tb"c\\d$A\\xA' }],
    [String.raw`A=a\nb` + "\nB=$$A\nC=$1", { A: String.raw`a\nb`, B: "$A", C: "$1" }],
    ['A="one\n# two\nthree"\nB=1', { A: "one\n# two\nthree", B: "1" }],
    ["A=1\nA=2\nB=$A\nC=${NONE:-$A}", { A: "2", B: "2", C: "2" }],
    ["TAG\nNONE\nA=1", { TAG: "from-shell", A: "1" }],
  ])("the env file %j is parsed as %j", (text, values) => {
    expect(read(text)).toEqual(values);
  });

  test("interpolation in an env file prefers the shell's value of a variable to the value that the file sets", () => {
    expect(read("TAG=from-file\nIMAGE=app:$TAG")).toEqual({ TAG: "from-file", IMAGE: "app:from-shell" });
    const service = web("env_file: [a.env, b.env]", {
      environment: SHELL,
      files: { "a.env": "TAG=a\nX=a\nY=a", "b.env": "X=b\nIMAGE=$TAG $X $Y" },
    });
    expect(service.template.container.env["IMAGE"]).toBe("from-shell b a");
  });

  test("each syntax error in an env file is reported with its line number", () => {
    const { values, problems: found } = parseEnvFile("A='x' y\nB=\"1\"2\n\nnot a line\nC='open\nD=1", {});
    expect(found).toEqual([
      {
        line: 1,
        message:
          "'y' follows the closing quote of A: move it inside the quotes, or start it with # to make it a comment",
      },
      {
        line: 2,
        message:
          "'2' follows the closing quote of B: move it inside the quotes, or start it with # to make it a comment",
      },
      { line: 4, message: "'not a line' is not NAME=value" },
      { line: 5, message: "the value of C has no closing quote" },
    ]);
    expect(values).toEqual({ D: "1" });
  });

  test("an env file that uses an unset variable, such as a dollar sign in a password, causes a warning", () => {
    const options = { files: { "a.env": "OK='pa$word'\nPASSWORD=pa$word\n" } };
    expect(warnings(load("services: {w: {image: x, env_file: a.env}}", options))).toEqual([
      "a.env:2:1 services.w.env_file[0]: PASSWORD uses the variable word, which is not set: davit uses an empty string; for a literal dollar sign write $$, or put the value in single quotes",
    ]);
  });

  test("a raw env file keeps quotes and dollar signs, and a name without a value takes the shell's value", () => {
    expect(parseRawEnvFile("A='$B' # c\r\n  B=1 \n#x\nTAG\nNONE\na b=1", SHELL)).toMatchObject({
      values: { A: "'$B' # c", B: "1 ", TAG: "from-shell" },
      problems: [{ line: 6, message: "'a b=1' is not NAME=value" }],
    });
  });

  test("an env file can have a byte-order mark and any line endings", () => {
    const text = "A=ä\n# c\nB='2'\n";
    const variants = [text, `\uFEFF${text}`, text.replaceAll("\n", "\r\n"), text.replaceAll("\n", "\r")].map(
      (variant) => new TextEncoder().encode(variant),
    );
    for (const bytes of variants) {
      const content = textOfFile({ kind: "file", bytes, isExecutable: false });
      expect("text" in content ? read(content.text) : content).toEqual({ A: "ä", B: "2" });
    }
  });

  test("a file in UTF-16 or Latin-1 is refused with a message that names the encoding to use", () => {
    const wide = Buffer.from("\uFEFFA=1\n", "utf16le");
    for (const bytes of [wide, Buffer.from(wide).swap16(), Buffer.from("A=ä\n", "latin1")])
      expect(textOfFile({ kind: "file", bytes, isExecutable: false })).toEqual({
        error: "is not valid UTF-8: save it with that encoding",
      });
  });

  test("any value that is escaped and double-quoted in an env file is parsed back unchanged", () => {
    const isKept = property(anyString({ unit: "grapheme" }), (text) => {
      const value = text.replaceAll("\r", "");
      const written = value.replaceAll(/[\\"$]/g, String.raw`\$&`);
      return read(`A="${written}"\nB=1`)["A"] === value && read(`A="${written}"\nB=1`)["B"] === "1";
    });
    expect(() => check(isKept, { numRuns: 300 })).not.toThrow();
  });

  test("parsing an arbitrary env file never throws and reports errors only on lines that exist", () => {
    const piece = constantFrom(
      "A",
      "=",
      ":",
      '"',
      "'",
      "\\",
      "$",
      "${",
      "}",
      "#",
      " ",
      "\n",
      "\r",
      "export ",
      "é",
      "\0",
    );
    const isAnswered = property(array(piece, { maxLength: 30 }), (pieces) => {
      const text = pieces.join("");
      const lines = text.split(/\r\n?|\n/).length;
      return parseEnvFile(text, SHELL).problems.every(({ line }) => line >= 1 && line <= lines);
    });
    expect(() => check(isAnswered, { numRuns: 1_000 })).not.toThrow();
  });
});

describe("values in a Compose file", () => {
  test("booleans in a Compose environment become lower case, and numbers keep their original spelling", () => {
    const service = web("environment: {DEBUG: False, CACHE: TRUE, MODE: 010, VERSION: 1.10, QUOTED: 'False', ON: yes}");
    expect(service.template.container.env).toEqual({
      DEBUG: "false",
      CACHE: "true",
      MODE: "010",
      VERSION: "1.10",
      QUOTED: "False",
      ON: "yes",
    });
  });

  test.each([
    ["services:\n  web:\n    image: x\n    restart:\u00a0 always", "4:5", "no-break space (U+00A0) after 'restart:'"],
    ["services:\n  web:\n    image:\u00a0x", "3:5", "no-break space (U+00A0) after 'image:'"],
    ["services:\n  web:\n    image: x\n\u00a0\u00a0\u00a0\u00a0user: me", "4:1", "no-break space (U+00A0) in column 1"],
    ["services:\n  web:\n    image: x\n    ports:\n      -\u200380:80", "5:7", "special space (U+2003) after '-'"],
  ])("an invisible Unicode space in a Compose file is rejected with its name and position: %j", (text, place, name) => {
    expect(problems(load(text)).find((problem) => problem.startsWith(`compose.yaml:${place} `))).toContain(name);
  });
});
