// Tests the commands that set, change and end the backups of the whole cluster.

import { expect, test } from "vitest";
import { loginVariables } from "#core/backups/cluster/login.ts";
import { changeBackup, endBackups, requestBackup } from "#core/commands/backups/cluster-settings.ts";
import { BackedUpCluster, on } from "#test/fakes/backed-up-cluster.ts";

const SFTP = { repository: "sftp:ann@nas.example:/backups", login: loginVariables({ sshKey: "key" }) };
const S3 = "s3:https://s3.example/bucket";

function shop(): BackedUpCluster {
  return new BackedUpCluster().compose("shop", {
    app: on("n1", "db:/db", "/srv/a:/a", "/srv/a/inner:/inner", "/srv/read:/read:ro"),
  });
}

test.each([
  [{ repository: "nas" }, "is not a valid backup repository"],
  [{ repository: SFTP.repository }, "needs a login"],
  [{ repository: S3, login: loginVariables({ accessKeyId: "id" }) }, "needs a login"],
  [{ schedule: { cron: "0 0 30 2 *", timezone: "UTC" } }, "names no future time"],
  [{ exclude: ["shop_bd"] }, "there is no stack, volume or folder 'shop_bd'"],
  [{ include: ["shop_db"], exclude: ["shop_db"] }, "both included and excluded"],
  [{ include: ["/srv/read"] }, "cannot be included: it is mounted read-only"],
  [{ exclude: ["/srv/a/inner"] }, "is inside another folder that is backed up"],
])("the setting %j is refused", (change, reason) => {
  expect(() => shop().setBackup(change)).toThrow(reason);
});

test("without a repository, the backups can be neither changed, requested nor ended", () => {
  const cluster = new BackedUpCluster();
  for (const command of [changeBackup({}), requestBackup(false), endBackups()])
    expect(() => cluster.apply(command)).toThrow("has no repository");
});

test("a change keeps what it does not name, and moves a name from one list to the other", () => {
  const cluster = shop();
  const schedule = { cron: "0 1 * * *", timezone: "UTC" };
  cluster.setBackup({ ...SFTP, schedule, exclude: ["/srv/a/", "shop_db"] });
  const changed = cluster.apply(changeBackup({ include: ["shop_db"] }));
  expect(changed).toMatchObject({ ...SFTP, schedule, included: ["shop_db"], excluded: ["/srv/a"] });
});

test("another repository gets neither the login nor the entries of the previous one", () => {
  const cluster = shop().backUp({ ...SFTP, exclude: ["/srv/a"] });
  expect(() => cluster.setBackup({ repository: "sftp:bob@other.example:/b" })).toThrow("needs a login");
  const { login, stacks, lastRun, excluded } = cluster.setBackup();
  expect([login, stacks, lastRun, excluded]).toEqual([{}, [], undefined, ["/srv/a"]]);
});

test("ending the backups forgets the login and the active run, but keeps the entries for a new start", () => {
  const cluster = shop().backUp(SFTP);
  const { stacks } = cluster.backup;
  cluster.apply(requestBackup(false));
  cluster.apply(endBackups());
  expect([cluster.backup.login, cluster.backup.run]).toEqual([{}, undefined]);
  expect(() => cluster.apply(requestBackup(false))).toThrow("has no repository");
  const again = cluster.setBackup(SFTP);
  expect([again.isOff, again.stacks]).toEqual([undefined, stacks]);
});
