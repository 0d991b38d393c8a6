// Tests the sources of secret values and the errors for invalid secret definitions. Secret values must never appear in
// a message or in the stack specification.

import { describe, expect, test } from "vitest";
import { renderCompose } from "#compose/render.ts";
import { detectDecrypter } from "#compose/resources/secrets.ts";
import { MAX_SECRET_BYTES } from "#contract/base/constants.ts";
import { load, type Options, problems } from "./harness.ts";

const USES = "services: {web: {image: nginx, secrets: [db]}}\n";

function firstError(secret: string, options: Options = {}): string | undefined {
  return problems(load(`${USES}secrets: {db: ${secret}}\n`, options))[0]?.replace(/^\S+ /, "");
}

describe("secrets that a service uses", () => {
  test.each([
    ["{file: ./db.txt}", {}, "secrets.db.file: './db.txt' does not exist"],
    ["{file: ./db.txt}", { files: { "db.txt": "" } }, "secrets.db.file: './db.txt' is empty"],
    [
      "{file: ./db.txt}",
      { files: { "db.txt": new Uint8Array(MAX_SECRET_BYTES) } },
      "secrets.db.file: './db.txt' has 500 KB, and a secret must be smaller than 500 KB",
    ],
    ["{environment: DB}", {}, "secrets.db.environment: variable DB is not set"],
    ["{environment: DB}", { environment: { DB: "" } }, "secrets.db.environment: variable DB is empty"],
    [
      "{external: true, file: ./db.txt}",
      {},
      "secrets.db: is external, so it cannot have file: remove that key or 'external'",
    ],
    ["{}", {}, "secrets.db: needs exactly one of file, environment, external and x-davit.command"],
    ["{x-davit: {}}", {}, "secrets.db.x-davit: needs 'command', whose output is the secret's value"],
  ] as const)(
    "the invalid secret definition %s is rejected with its key path and the reason",
    (secret, options, message) => {
      expect(firstError(secret, options)).toBe(message);
    },
  );

  test("a secret can be binary and one byte smaller than the size limit", () => {
    const bytes = new Uint8Array(MAX_SECRET_BYTES - 1).fill(0xff);
    const { secrets, stack } = load(`${USES}secrets: {db: {file: ./db.key}}\n`, { files: { "db.key": bytes } });
    expect(secrets).toMatchObject([{ name: "shop_db", origin: { kind: "value", bytes } }]);
    expect(stack?.services[0]?.template.container.mounts).toEqual([
      { kind: "secret", secret: "shop_db", target: "/run/secrets/db", mode: 0o444 },
    ]);
  });

  test("two secrets with the same name are rejected", () => {
    const text = `services: {web: {image: nginx, secrets: [a, b]}}
secrets: {a: {environment: A, name: same}, b: {environment: A, name: same}}
`;
    expect(problems(load(text, { environment: { A: "x" } }))).toEqual([
      "compose.yaml:2:44 secrets.b: has the same name as secrets.a, same: rename one of them",
    ]);
  });
});

test("a secret that no service uses is not read", () => {
  const loaded = load("services: {web: {image: nginx}}\nsecrets: {db: {file: ./gone.txt}}\n");
  expect(problems(loaded)).toEqual([]);
  expect(loaded.secrets).toEqual([]);
});

test("secret values appear neither in the stack specification nor in the printed Compose configuration", () => {
  const planted = "planted-value";
  const options = { files: { "db.txt": planted }, environment: { TOKEN: planted } };
  const text =
    "services: {web: {image: nginx, secrets: [db, token]}}\nsecrets: {db: {file: db.txt}, token: {environment: TOKEN}}\n";
  const { stack, merged } = load(text, options);
  if (merged === undefined) throw new Error("the file was not read");
  expect(JSON.stringify(stack)).not.toContain(planted);
  expect(renderCompose(merged, "shop")).not.toContain(planted);
});

test.each([
  ["age-encryption.org/v1\n-> X25519 abc\n", "age"],
  ["-----BEGIN AGE ENCRYPTED FILE-----\nYWdl\n", "age"],
  ['{"data": "ENC[AES256_GCM,data:x,iv:y]", "sops": {"mac": "z"}}', "sops"],
  ["password: ENC[AES256_GCM,data:x,iv:y]\nsops:\n    mac: z\n", "sops"],
  ["PASSWORD=ENC[AES256_GCM,data:x,iv:y]\nsops_version=3.9.0\n", "sops"],
  ["age-encryption.org is a site\n", undefined],
  ["sops: a note of mine\n", undefined],
])("for a secret with the content %j, davit detects the encryption tool as %s", (text, by) => {
  expect(detectDecrypter(new TextEncoder().encode(text))).toBe(by);
});
