// Tests which login reaches which backup server, also before a deployment, and the progress that the controller keeps.

import { expect, test } from "vitest";
import { createSecretEncrypter } from "#auth/secret-values.ts";
import { storeSecret } from "#core/commands/access/secret-values.ts";
import { removeSecret } from "#core/commands/access/secrets.ts";
import { backUpVolume } from "#core/commands/backups/volume-backups.ts";
import { ChangeSet } from "#core/commands/base/change-set.ts";
import { PASSWORD_SECRET, SSH_KEY_VARIABLE } from "#core/model/volumes/volume-backup.ts";
import { KEY, Scenario } from "./backup-scenario.ts";

const NAS = "sftp:ann@nas.test:/nas";
const secret = (name: string) => ({ name, value: createSecretEncrypter(KEY)(name, Buffer.from(`value of ${name}`)) });

function withSecrets(...names: readonly string[]): Scenario {
  const story = new Scenario([]);
  story.shop.run((state, context) => {
    const changeSet = new ChangeSet();
    for (const name of names) storeSecret(state, secret(name), undefined, context, changeSet);
    return changeSet.finish(undefined);
  });
  return story;
}

function keysSentTo(host: string, { logins }: Scenario): readonly string[] {
  const own = logins.filter(({ repository }) => repository.kind === "sftp" && repository.host === host);
  return [...new Set(own.map(({ secrets }) => atob(secrets[SSH_KEY_VARIABLE] ?? "")))];
}

test("later backups keep the login of a command, and another server does not get it", async () => {
  const story = withSecrets("key");
  expect(await story.backUp({ repository: NAS, sshKey: "key" })).toBe("");
  expect([keysSentTo("nas.test", story), story.record.usedSettings?.sshKey]).toEqual([["value of key"], "key"]);
  for (const repository of [undefined, NAS]) {
    await story.backUp({ repository });
    expect(story.record.usedSettings).toMatchObject({ repository: NAS, sshKey: "key" });
  }
  expect(() => story.shop.run(removeSecret("key"))).toThrow("data uses it");
  story.loginError = "Permission denied";
  story.shop.run(backUpVolume({ ref: "data", repository: "sftp:bob@other.test:/b", worldOf: story.worldOf }));
  await story.clock.advance(2_000);
  expect(keysSentTo("other.test", story)).toEqual([""]);
});

test("a login of a command does not overrule the Compose file", async () => {
  const story = withSecrets("key", "other");
  const { volume } = story.shop.world.state;
  for (const one of volume.values()) volume.set(one.id, { ...one, backup: { repository: NAS, sshKey: "key" } });
  await expect(story.backUp({ repository: NAS, sshKey: "other" })).rejects.toThrow("its Compose file sets the login");
  expect([await story.backUp({ repository: NAS, sshKey: "key" }), story.record.login]).toEqual(["", undefined]);
});

test.each([
  [NAS, `davit volume backup data --to ${NAS} --ssh-key backup_key`],
  ["s3:https://s3.test/b", "--secret-env AWS_ACCESS_KEY_ID=s3_id --secret-env AWS_SECRET_ACCESS_KEY=s3_key"],
])(
  "a first backup to %s without a login is tried once, and its failure says how to give one",
  async (repository, advice) => {
    const story = withSecrets();
    story.loginError = "access is denied";
    const message = await story.backUp({ repository });
    expect([message.includes(advice), message.includes("access is denied"), story.logins.length]).toEqual([
      true,
      true,
      1,
    ]);
  },
);

test("a server that the node's own key opens needs no login, and a failure with a login is tried again", async () => {
  expect(await withSecrets().backUp({ repository: NAS })).toBe("");
  const story = withSecrets("key");
  story.loginError = "connection refused";
  expect(await story.backUp({ repository: NAS, sshKey: "key" })).toBe("connection refused");
  expect(story.logins.length).toBeGreaterThan(1);
});

test("a look for earlier backups uses the deployment's secrets, and stores only a password that has opened some", async () => {
  const story = withSecrets();
  const source = { repository: NAS, volume: "other", password: PASSWORD_SECRET, sshKey: "shop_key" };
  const options = { newSecrets: [secret("shop_key")], signal: new AbortController().signal };
  const list = () => story.controller.listEarlierSnapshots(source, story.shop.other, options);
  const stored = () => [...story.shop.world.state.secret.values()].map(({ name }) => name);
  await story.clock.advance(0);
  await expect(list()).rejects.toThrow("unable to open config file");
  expect([keysSentTo("nas.test", story), stored()]).toEqual([["value of shop_key"], []]);
  story.repositories.add("/nas");
  story.snapshots.push({ id: "aa", atMs: 0 });
  expect([(await list()).length, stored()]).toEqual([1, [PASSWORD_SECRET]]);
});

test("the progress of a backup is known only while it runs", async () => {
  const story = withSecrets();
  const upload = Promise.withResolvers<void>();
  story.upload = upload.promise;
  story.shop.run(backUpVolume({ ref: "data", repository: "/mnt", worldOf: story.worldOf }));
  await story.clock.advance(2_000);
  expect(story.controller.progressOf(story.record.id)).toEqual({ doneBytes: 2, totalBytes: 5 });
  upload.resolve();
  await story.run();
  expect(story.controller.progressOf(story.record.id)).toBeUndefined();
});
