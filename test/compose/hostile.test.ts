// Tests malicious and corrupted Compose files. Loading must take bounded time and memory, report a clear error and
// never crash. Set FUZZ=100000 to choose the number of random inputs; the default is DEFAULT_RUNS.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { array, assert as check, constantFrom, integer, property, string as anyString, tuple } from "fast-check";
import { describe, expect, test } from "vitest";
import { readDiskFile } from "#compose-disk/read-file.ts";
import { type Options, load, problems } from "./harness.ts";

const DEFAULT_RUNS = 5_000;
const RUNS = Number(process.env["FUZZ"] ?? DEFAULT_RUNS);

const bomb = `a: &a [x,x,x,x,x,x,x,x,x,x]\n${["b", "c", "d", "e", "f", "g"].map((name, at) => `${name}: &${name} [${Array.from({ length: 10 }, () => `*${"abcdef"[at]}`).join(",")}]`).join("\n")}\nservices: {}`;
const many = (count: number): string =>
  `services: {${Array.from({ length: count }, (_, at) => `s${at}: {image: x}`).join(",")}}`;

/**
 * A load that takes longer counts as unbounded. The limit is generous because other tests may keep the machine busy.
 */
const TIMEOUT_MS = 60_000;
/** The timeout of the fuzz tests: about ten times the expected duration of the requested runs. */
const FUZZ_TIMEOUT_MS = Math.max(TIMEOUT_MS, 10 * RUNS);

describe("a single hostile Compose file", () => {
  test.each([
    ["an alias bomb", bomb, "after its aliases are resolved"],
    ["an anchor around itself", "services: &a\n  web: *a\n", "is inside its own anchor"],
    ["an alias to nothing", "services: *nowhere\n", "nowhere"],
    [
      "fifty thousand faults",
      `services: {web: {image: x, ${Array.from({ length: 50_000 }, (_, at) => `k${at}: x`).join(",")}}}`,
      "49500 more",
    ],
    ["a tab", "services:\n\tweb: {image: a}\n", "tab"],
    ["a key twice", "services:\n  web: {image: a}\n  web: {image: b}\n", "appears twice"],
    ["a NUL byte", "services:\0", "NUL byte"],
    ["ten megabytes", `services: {}\n#${"x".repeat(10_000_000)}`, "larger than 2 MiB"],
    ["100,000 services", many(100_000), "more than"],
    ["600 services", many(600), "the stack has 600 services, and the limit is 500"],
    ["deep nesting", "[".repeat(10_000), "compose.yaml:1"],
    ["deep nesting that is closed", `services: ${"[".repeat(1_000)}${"]".repeat(1_000)}`, "nests deeper"],
    ["all ports there are", 'services: {web: {image: x, ports: ["1-65535:1-65535"]}}', "the limit of 1000 ports"],
    [
      "all ports of many services",
      `services: {${Array.from({ length: 500 }, (_, at) => `s${at}: {image: x, ports: ["1-65535:1-65535", "1-65535:1-65535/udp"]}`).join(",")}}`,
      "the limit of 1000 ports",
    ],
    ["several documents", "services: {}\n---\nservices: {}\n", "several YAML documents"],
    ["nothing", "", "is empty"],
    ["a comment", "# nothing\n", "is empty"],
    ["a list", "- a\n", "must be a mapping"],
    ["a text", "hello", "must be a mapping"],
    ["no services", "services: {}\n", "no services"],
    ["services that are a list", "services: [web]\n", "must be a mapping"],
    ["a key that is a list", "services: {web: {image: x, ? [a] : b}}\n", "plain string"],
    ["a merge of a text", "services: {web: {<<: x, image: y}}\n", "<<"],
    ["a name with a slash", "services: {a/b: {image: x}}\n", "letters, digits"],
    ["a name of a prototype", "services: {web: {image: x, constructor: y, toString: z}}\n", "unknown key"],
    ["an unknown tag", "services: {web: {image: !!binary x}}\n", "tag !!binary is not supported"],
    ["a variable that grows", `services: {web: {image: x, command: "${"$A".repeat(2_000)}"}}`, "1 MiB"],
    [
      "variables that grow together",
      `services: {web: {image: x, command: [${Array.from({ length: 100 }, () => `"${"$A".repeat(100)}"`).join(",")}]}}`,
      "8 MiB",
    ],
    ["nested variables without an end", `services: {web: {image: "${"${A:-".repeat(10_000)}"}}`, "closing brace"],
  ])(
    "a Compose file with %s is rejected with an error of bounded size",
    { timeout: TIMEOUT_MS },
    (_what, text, said) => {
      const loaded = load(text, { environment: { A: "x".repeat(1_000) } });
      expect(loaded.stack).toBeUndefined();
      expect(problems(loaded).join("\n")).toContain(said);
      expect(problems(loaded).join("\n").length).toBeLessThan(200_000);
    },
  );
});

describe("hostile Compose projects with several files", () => {
  const cases: readonly (readonly [string, string, Options["files"], string])[] = [
    [
      "an include of itself",
      "include: [compose.yaml]\nservices: {a: {image: x}}",
      { "compose.yaml": "include: [compose.yaml]" },
      "includes itself",
    ],
    [
      "a circle of includes",
      "include: [a.yaml]",
      { "a.yaml": "include: [b.yaml]", "b.yaml": "include: [a.yaml]" },
      "includes itself",
    ],
    ["a circle of services that extend each other", "services: {a: {extends: b}, b: {extends: a}}", {}, "is circular"],
    [
      "a circle over files",
      "services: {a: {extends: {file: o.yaml, service: b}}}",
      {
        "o.yaml": "services: {b: {extends: {file: o2.yaml, service: c}}}",
        "o2.yaml": "services: {c: {extends: {file: o.yaml, service: b}}}",
      },
      "is circular",
    ],
    [
      "a long chain of services",
      `services: {${Array.from({ length: 400 }, (_, at) => `s${at}: {extends: s${at + 1}}`).join(",")}, s400: {image: x}}`,
      {},
      "chain of more than",
    ],
    [
      "a large service that many extend",
      `services: {base: {image: x, environment: {${Array.from({ length: 5_000 }, (_, at) => `A${at}: x`).join(",")}}}, ${Array.from({ length: 300 }, (_, at) => `s${at}: {extends: base}`).join(",")}}`,
      {},
      "values after its files are merged",
    ],
    [
      "an included file that is no text",
      "include: [a.yaml]\nservices: {a: {image: x}}",
      { "a.yaml": new Uint8Array([0xff, 0xfe, 0x00]) },
      "is not valid UTF-8",
    ],
    [
      "an env file that grows by its own values",
      "services: {a: {image: x, env_file: a.env}}",
      {
        "a.env": ["A0=xxxxxxxxxx", ...Array.from({ length: 12 }, (_, at) => `A${at + 1}=${`$A${at}`.repeat(10)}`)].join(
          "\n",
        ),
      },
      "1 MiB",
    ],
    [
      "an included remote",
      'include: ["git@example.org:a/b.git", "oci://example.org/a", "https://example.org/c.yaml"]\nservices: {a: {image: x}}',
      {},
      "is remote",
    ],
    [
      "an env file that is large for each of many services",
      `services: {${Array.from({ length: 500 }, (_, at) => `s${at}: {image: x, env_file: big.env}`).join(",")}}`,
      { "big.env": "A=x\n".repeat(250_000) },
      "larger than 16 MiB together",
    ],
    ["a directory as an env file", "services: {a: {image: x, env_file: dir}}", { "dir/file": "x" }, "is a directory"],
    [
      "a huge config",
      "services: {a: {image: x, configs: [c]}}\nconfigs: {c: {file: big}}",
      { big: "x".repeat(600_000) },
      "larger than 500 KiB",
    ],
    [
      "configs that are huge together",
      `services: {a: {image: x, configs: [${Array.from({ length: 20 }, (_, at) => `c${at}`).join(",")}]}}\nconfigs: {${Array.from({ length: 20 }, (_, at) => `c${at}: {file: f${at}}`).join(",")}}`,
      Object.fromEntries(Array.from({ length: 20 }, (_, at) => [`f${at}`, `${at}${"x".repeat(500_000)}`])),
      "larger than 8 MiB together",
    ],
  ];
  test.each(cases)("a Compose project with %s is rejected with an error", (_what, text, files, said) => {
    const loaded = load(text, files === undefined ? {} : { files });
    expect(loaded.stack).toBeUndefined();
    expect(problems(loaded).join("\n")).toContain(said);
  });

  test("includes can be nested 20 levels deep, however many files are merged at the top", () => {
    const top = [...Array.from({ length: 25 }, () => "services: {a: {image: a}}"), "include: [1.yaml]"];
    const problemsAt = (depth: number) => {
      const chain = Array.from(
        { length: depth - 1 },
        (_, at) => [`${at + 1}.yaml`, `include: [${at + 2}.yaml]`] as const,
      );
      return load(top, { files: { ...Object.fromEntries(chain), [`${depth}.yaml`]: "services: {b: {image: b}}" } })
        .problems;
    };
    expect(problemsAt(20)).toEqual([]);
    expect(problemsAt(21)).toMatchObject([{ message: "includes are nested more than 20 levels deep" }]);
  });

  test("a tree of over a thousand included Compose files is rejected in bounded time", () => {
    const files: Record<string, string> = {};
    for (let at = 1; at < 1_100; at++)
      files[`f${at}.yaml`] = `include: [f${2 * at}.yaml, f${2 * at + 1}.yaml]\nservices: {s${at}: {image: x}}`;
    expect(problems(load("include: [f1.yaml]", { files })).length).toBeGreaterThan(0);
  });
});

test("reading a device, a directory or an invalid path as a Compose file returns without blocking", () => {
  expect(readDiskFile("/dev/zero").kind).toBe("failed");
  expect(readDiskFile("/proc").kind).toBe("directory");
  expect(readDiskFile(`${import.meta.filename}/x`).kind).toBe("missing");
});

describe("fuzzed Compose files", () => {
  const fixtures = join(import.meta.dirname, "fixtures", "keys");
  const texts = readdirSync(fixtures)
    .filter((name) => name.endsWith(".yaml"))
    .map((name) => readFileSync(join(fixtures, name), "utf8"));
  const files = { "site.conf": "x", "web.env": "A=1\nB='", "base.yaml": texts[0] ?? "", folder: "x" };
  const piece = constantFrom(
    ..."services: web: image: - { } [ ] ports: *a &a << !reset !override ${A } ${A:-$ deploy: x-davit: ' \" | ? : healthcheck: volumes: a:/b environment: A=1 extends: include: base.yaml configs: file: null ~ 0x 1e9 -1 .. / # , \\".split(
      " ",
    ),
    "\n",
    "\n  ",
    "\n    ",
    "\t",
    " ",
    "\u0000",
    "\uFEFF",
    "é",
    "\u{1F600}",
  );

  test(
    "random sequences of YAML fragments load as a stack or fail with errors, but never crash the loader",
    { timeout: FUZZ_TIMEOUT_MS },
    () => {
      const isAnswered = property(array(tuple(piece, anyString({ maxLength: 3 })), { maxLength: 40 }), (pieces) =>
        loadsOrReportsErrors(pieces.flat().join("")),
      );
      expect(() => check(isAnswered, { numRuns: RUNS / 2 })).not.toThrow();
    },
  );

  test(
    "randomly mutated Compose files either load as a stack or fail with errors, but never crash the loader",
    { timeout: FUZZ_TIMEOUT_MS },
    () => {
      const edit = tuple(
        constantFrom("cut", "double", "insert", "swap"),
        integer({ min: 0, max: 2_000 }),
        integer({ min: 0, max: 60 }),
        piece,
      );
      const isAnswered = property(constantFrom(...texts), array(edit, { minLength: 1, maxLength: 4 }), (text, edits) =>
        loadsOrReportsErrors(edits.reduce(edited, text)),
      );
      expect(() => check(isAnswered, { numRuns: RUNS / 2 })).not.toThrow();
    },
  );

  function edited(text: string, [kind, from, length, insert]: readonly [string, number, number, string]): string {
    const at = from % (text.length + 1);
    const part = text.slice(at, at + length);
    switch (kind) {
      case "cut":
        return text.slice(0, at) + text.slice(at + length);
      case "double":
        return text.slice(0, at) + part + text.slice(at);
      case "insert":
        return text.slice(0, at) + insert + text.slice(at);
      default:
        return text.slice(at) + text.slice(0, at);
    }
  }

  function loadsOrReportsErrors(text: string): boolean {
    const loaded = load([text], { files: { ...files, "compose.yaml": text }, environment: { A: "1" } });
    const isWhole = loaded.problems.every(({ at, message }) => at.line >= 1 && at.column >= 1 && message !== "");
    return isWhole && (loaded.stack === undefined) === loaded.problems.length > 0;
  }
});
