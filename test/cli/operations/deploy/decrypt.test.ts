// Tests the commands that decrypt secrets against what age and SOPS document about formats and keys.

import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { decryptCommand } from "#cli/operations/deploy/decrypt.ts";

const WITH_KEY = "age-encryption.org/v1\n-> X25519 abc\n";
const WITH_PASSPHRASE = "age-encryption.org/v1\n-> scrypt abcdefghijklmnopqrstuv 18\n";
const LINUX_KEYS = ".config/sops/age/keys.txt";
const MACOS_KEYS = "Library/Application Support/sops/age/keys.txt";

/** Writes the files to a home directory, and returns the command for the first one, with `~` for that directory. */
function commandFor(tool: "age" | "sops", files: Readonly<Record<string, string>>, env = {}) {
  const home = mkdtempSync(join(tmpdir(), "davit-decrypt-"));
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(home, name)), { recursive: true });
    writeFileSync(join(home, name), text);
  }
  const { argv, stdin } = decryptCommand(tool, join(home, Object.keys(files)[0] ?? ""), { HOME: home, ...env });
  return { line: argv.join(" ").replaceAll(home, "~"), stdin };
}

test.each([
  ["binary", WITH_PASSPHRASE],
  ["armored", `-----BEGIN AGE ENCRYPTED FILE-----\n${btoa(WITH_PASSPHRASE).slice(0, 64)}\n`],
])(
  "when a secret file is encrypted with a passphrase, davit passes no keys to the program age, even if keys exist: %s",
  (_, text) => {
    expect(commandFor("age", { "a.age": text, [LINUX_KEYS]: "" }).line).toBe("age --decrypt ~/a.age");
  },
);

test.each([LINUX_KEYS, MACOS_KEYS])(
  "davit passes the key file ~/%s to the program age when it decrypts a secret",
  (keys) => {
    expect(commandFor("age", { "a.age": WITH_KEY, [keys]: "" }).line).toBe(
      `age --decrypt --identity ~/${keys} ~/a.age`,
    );
  },
);

test("davit passes the value of SOPS_AGE_KEY to the program age on standard input", () => {
  expect(commandFor("age", { "a.age": WITH_KEY }, { SOPS_AGE_KEY: "AGE-SECRET-KEY-1" })).toEqual({
    line: "age --decrypt --identity - ~/a.age",
    stdin: "AGE-SECRET-KEY-1",
  });
});

test.each([
  ["a.env.enc", "A=ENC[]\nsops_version=3.9.0\n", "--input-type dotenv --output-type dotenv "],
  ["a.yaml.enc", "a: ENC[]\nsops:\n", "--input-type yaml --output-type yaml "],
  ["a.ini.enc", "[a]\nb = ENC[]\n[sops]\n", "--input-type ini --output-type ini "],
  ["a.json.enc", '{"a": "ENC[]", "sops": {}}', "--input-type json --output-type json "],
  ["a.key.enc", '{\n\t"data": "ENC[]",\n\t"sops": {}}', ""],
  ["a.env", "A=ENC[]\nsops_version=3.9.0\n", ""],
])("davit tells SOPS the format of the file %s only if SOPS would guess the format wrongly", (name, text, options) => {
  expect(commandFor("sops", { [name]: text }).line).toBe(`sops --decrypt ${options}~/${name}`);
});
