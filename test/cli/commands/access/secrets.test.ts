// Tests davit secret, and the sources from which davit deploy reads the secrets of a Compose file.

import { chmodSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { createSecretEncrypter } from "#auth/secret-values.ts";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

const SECRET_VALUE = "planted-value-7";

function folderWith(files: Readonly<Record<string, string>>): string {
  const folder = mkdtempSync(join(tmpdir(), "davit-secrets-"));
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(join(folder, name), text);
    if (text.startsWith("#!")) chmodSync(join(folder, name), 0o755);
  }
  return folder;
}

const composeWith = (secret: string): string =>
  `name: shop\nservices: {web: {image: nginx, secrets: [db]}}\nsecrets: {db: ${secret}}\n`;

describe("davit deploy", () => {
  test.each([
    ["a file, as it is", "{file: db.txt}", `${SECRET_VALUE}\n`],
    ["a variable", "{environment: DB}", SECRET_VALUE],
    ["a program's output, without its last line break", "{x-davit: {command: [cat, db.txt]}}", SECRET_VALUE],
    ["a file that age encrypted", "{file: db.age}", `age ${SECRET_VALUE}`],
    ["a file that SOPS encrypted", "{file: db.sops}", `sops ${SECRET_VALUE}`],
  ])("deploy reads a secret from %s", async (_, secret, value) => {
    const { client, backend } = await serve();
    // There is no node for the service, so the deployment does not wait for it.
    const seen: string[] = [];
    const encryptSecret = backend.encryptSecret.bind(backend);
    backend.encryptSecret = (name, bytes) => {
      seen.push(Buffer.from(bytes).toString());
      return encryptSecret(name, bytes);
    };
    const cwd = folderWith({
      "compose.yaml": composeWith(secret),
      "db.txt": `${SECRET_VALUE}\n`,
      "db.age": "age-encryption.org/v1\n-> X25519\n",
      "db.sops": "db: ENC[AES256_GCM,data:x]\nsops:\n  mac: x\n",
      // Fake age and sops programs that print a value only when they are called with --decrypt.
      age: `#!/bin/sh\n[ "$1" = --decrypt ] && head -c3 "$2" && printf ' ${SECRET_VALUE}'\n`,
      sops: `#!/bin/sh\n[ "$1" = --decrypt ] && printf 'sops ${SECRET_VALUE}'\n`,
    });
    const env = { PATH: `${cwd}:${process.env["PATH"] ?? ""}`, HOME: cwd, DB: SECRET_VALUE };
    const cli = new Harness({ client, cwd, env });
    expect(await cli.run("deploy", "--detach"), cli.stderr).toBe(0);
    // The first is the Compose file, which the deployment keeps.
    expect(seen).toEqual([expect.not.stringContaining(SECRET_VALUE), value]);
    expect(cli.stdout).toContain("+ secret shop_db");
    expect(cli.screen).not.toContain(SECRET_VALUE);
  });

  test.each([
    ["[no-such-program]", "there is no program 'no-such-program' on this machine"],
    ["[sh, -c, exit 3]", "sh ended with code 3"],
    ["[printf, '']", "its value is empty"],
  ])("a deploy fails when the command that provides a secret returns no value: %s", async (command, message) => {
    const { client, backend } = await serve();
    const cwd = folderWith({ "compose.yaml": composeWith(`{x-davit: {command: ${command}}}`) });
    const cli = new Harness({ client, cwd, env: { PATH: process.env["PATH"] ?? "" } });
    expect(await cli.run("deploy")).toBe(2);
    expect(cli.stderr).toContain(message);
    expect(backend.model.state.service.size).toBe(0);
  });
});

test("`stack config` lists a service's secret without running the command that provides the secret's value", async () => {
  const cwd = folderWith({ "compose.yaml": composeWith("{x-davit: {command: [touch, ran]}}") });
  for (const flags of [[], ["--json"], ["--explain"]]) {
    const cli = new Harness({ cwd, env: { PATH: process.env["PATH"] ?? "" } });
    expect(await cli.run("stack", "config", ...flags)).toBe(0);
    expect(cli.stdout).toContain("/run/secrets/db".slice(flags.includes("--json") ? 0 : -2));
  }
  expect(await Bun.file(join(cwd, "ran")).exists()).toBe(false);
});

describe("davit secret", () => {
  test("`davit secret` creates, lists, inspects, replaces and removes a secret without printing its value", async () => {
    const { client } = await serve();
    const cwd = folderWith({ "token.txt": SECRET_VALUE });
    const cli = new Harness({ client, cwd, answers: [SECRET_VALUE], stdin: `${SECRET_VALUE} new` });
    expect(await cli.run("secret", "ls")).toBe(0);
    expect(await cli.run("secret", "create", "asked")).toBe(0);
    expect(await cli.run("secret", "create", "token", "token.txt")).toBe(0);
    expect(await cli.run("secret", "create", "token", "-")).not.toBe(0);
    expect(cli.stderr).toContain("davit secret create --replace token");
    expect(await cli.run("secret", "create", "--replace", "token", "-")).toBe(0);
    expect(await cli.run("secret", "ls")).toBe(0);
    expect(await cli.run("secret", "inspect", "token")).toBe(0);
    expect(await cli.run("secret", "rm", "token", "asked")).toBe(0);
    expect(cli.asked).toEqual(["value of asked: "]);
    expect(cli.stdout).toMatch(/^NAME +STACK +CHANGED +SERVICES$/m);
    expect(cli.screen).not.toContain(SECRET_VALUE);
    expect(await client("GET /v1/secrets")).toEqual([]);
  });

  test("`secret create` rejects an empty, missing or binary value, and a directory", async () => {
    const { client } = await serve();
    const cwd = folderWith({ empty: "" });
    for (const [stdin, words, message] of [
      ["", ["empty"], "is empty"],
      ["", ["gone"], "gone does not exist"],
      ["", ["."], ". is a directory"],
      ["a\u{FFFD}b", ["-"], "standard input is binary"],
      ["", [], "no value was given"],
    ] as const) {
      const cli = new Harness({ client, cwd, stdin });
      expect(await cli.run("secret", "create", "token", ...words)).toBe(2);
      expect(cli.stderr).toContain(message);
    }
  });
});

test("a secret's ID is deterministic and depends on its name, its value and the cluster's key", () => {
  const [one, other] = [1, 2].map((byte) => createSecretEncrypter(new Uint8Array(32).fill(byte)));
  const idOf = (encrypt = one, name = "db", value = SECRET_VALUE): string | undefined =>
    encrypt?.(name, Buffer.from(value)).id;
  expect(idOf()).toBe(idOf());
  expect(new Set([idOf(), idOf(other), idOf(one, "other"), idOf(one, "db", "x")]).size).toBe(4);
});
