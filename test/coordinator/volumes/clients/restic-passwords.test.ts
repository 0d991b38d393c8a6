// Tests which passwords and recovery keys open a restic repository.

import { expect, test } from "vitest";
import { recoveryPassword } from "#auth/recovery-key.ts";
import type { BackupTarget } from "#coordinator/volumes/clients/repository-client.ts";
import { OPTIONS, useFakeRestic } from "./fake-restic.ts";

const { host, restic, place, backUp } = useFakeRestic();

test("a backup adds a second password to the repository once, and that password then opens it", async () => {
  host.sh("printf random >password");
  const withPassword = (password: string): BackupTarget => ({ ...place, secrets: { RESTIC_PASSWORD: btoa(password) } });
  await expect(restic.listSnapshots(withPassword("derived"))).rejects.toThrow("wrong password");
  for (let count = 0; count < 2; count++)
    await restic.backUp(withPassword("random"), { ...OPTIONS, recoveryPasswords: [btoa("derived")] });
  expect([(await restic.listSnapshots(withPassword("derived"))).length, host.sh("cat keys").trim()]).toEqual([
    2,
    "added",
  ]);
});

test("a new repository gets its second password without an attempt to open it", async () => {
  const target = { ...place, isNew: true, secrets: { RESTIC_PASSWORD: btoa("own") } };
  await restic.backUp(target, { ...OPTIONS, recoveryPasswords: [btoa("derived"), btoa("own")] });
  expect(host.sh("sort -u tried; cat keys password2")).toBe("own\nadded\nderived");
});

const RECOVERY_KEY = "AAAAA-BBBBB-CCCCC-DDDDD-00001";
const withSecret = (text: string): BackupTarget => ({ ...place, secrets: { RESTIC_PASSWORD: btoa(text) } });

test.each([`${RECOVERY_KEY}\r\n`, "aaaaabbbbbcccccdddddooool"])(
  "the recovery key opens even a first backup that has failed, and the node does not get the key (typed as %j)",
  async (typed) => {
    host.sh("printf own >password; echo unreadable >errors");
    const recoveryPasswords = [btoa(recoveryPassword(RECOVERY_KEY, "data"))];
    await expect(restic.backUp(withSecret("own"), { ...OPTIONS, recoveryPasswords })).rejects.toThrow("cannot read");
    expect(await restic.listSnapshots(withSecret(typed))).toHaveLength(1);
    expect(host.sh("cat tried")).not.toMatch(/aaaaa/i);
  },
);

test("a node does not get a recovery key that does not open the repository", async () => {
  host.sh("printf own >password");
  await expect(restic.listSnapshots(withSecret(RECOVERY_KEY))).rejects.toThrow("wrong password");
  expect(host.sh("cat tried")).not.toContain(RECOVERY_KEY);
});

test.each([
  [RECOVERY_KEY, true],
  ["horse-apple-tiger-lemon-chair", false],
  ["aB3dE5gH7jK9mN1pQ3sT5vW7x", false],
])("a repository still opens with a password that resembles a recovery key: %s", async (password, isPasswordInUse) => {
  host.sh(`printf ${password} >password`);
  await restic.backUp({ ...withSecret(password), isPasswordInUse }, OPTIONS);
  expect(host.sh("ls repo")).not.toBe("");
});

const withPassword = (bytes: string): BackupTarget => ({ ...place, secrets: { RESTIC_PASSWORD: btoa(bytes) } });

test("davit strips line breaks and byte order marks from the password of a new restic repository, and refuses an empty one", async () => {
  await restic.createRepository(withPassword("\u00EF\u00BB\u00BFpw1\r\n"), []);
  expect(host.sh("od -An -c password")).toBe("p   w   1");
  await expect(restic.listSnapshots(withPassword("\r\n"))).rejects.toThrow("RESTIC_PASSWORD is empty");
});

test.each([
  ["a carriage return", "pw1\r\n", String.raw`pw1\r`],
  ["a byte order mark", "\u00EF\u00BB\u00BFpw1", String.raw`\xef\xbb\xbfpw1`],
  ["binary data", " \u00FF\0x\n", String.raw` \xffx`],
])(
  "a backup repository that davit 0.2.0 created still opens if its password contains %s",
  async (_, secret, stored) => {
    host.sh(`printf '${stored}' >password`);
    await backUp([], withPassword(secret));
    await expect(restic.listSnapshots(withPassword("other"))).rejects.toThrow("wrong password");
  },
);

test("the error for a wrong password names the ways out", async () => {
  host.sh("printf earlier >password");
  const advice = /wrong password.*Keep the repository.*recovery key/s;
  await expect(restic.listSnapshots(place)).rejects.toThrow(advice);
  await expect(backUp()).rejects.toThrow(advice);
});
