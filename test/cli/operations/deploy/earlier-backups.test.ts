// Tests what a deployment says and asks before it creates a volume whose repository has backups.

import { expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { localProject } from "../../local-project.ts";

const BACKUP = { repository: "sftp:ann@nas.test:/b", ssh_key: "backup_key" };
const RESTORE = "davit volume restore shop_db --from sftp:ann@nas.test:/b";
/** They are older than the cluster. */
const TWO = [-2, -1].map((atMs) => ({ id: `a${atMs}`, atMs }));

async function shop(list: () => typeof TWO, settings: object = { backup: BACKUP }) {
  const volumes = { db: { "x-davit": settings }, files: { "x-davit": settings } };
  const services = { db: { image: "db", volumes: ["db:/db", "files:/files"] } };
  const project = await localProject("", { "compose.yaml": JSON.stringify({ name: "shop", services, volumes }) });
  const { backend, client } = project;
  const listed: string[] = [];
  backend.snapshotsOf = (volume) => (listed.push(volume), list());
  const createSecret = (name: string) => client("PUT /v1/secrets/{name}", { name, body: { data: btoa("x") } });
  return { ...project, listed, createSecret, isDeployed: () => backend.model.state.volume.size > 0 };
}

const failing = (message: string) => (): never => {
  throw new Error(message);
};

test("a terminal asks before anything is created, and names the restore", async () => {
  const { davit, createSecret, isDeployed } = await shop(() => TWO);
  await createSecret("backup_key");
  const refused = await davit("deploy -d", { answers: ["n"] });
  expect(refused.said).toContain("the volume shop_db is new, but sftp:ann@nas.test:/b has 2 backups of it");
  expect(refused.said).toContain(`run ${RESTORE} --ssh-key backup_key\n`);
  expect([refused.code > 0, refused.asked.length, isDeployed()]).toEqual([true, 1, false]);
  expect([(await davit("deploy -d", { answers: ["y"] })).code, isDeployed()]).toEqual([0, true]);
});

test.each([
  ["deploy -d --yes", {}, true],
  ["deploy -d --yes", { answers: [] }, true],
  ["deploy --dry-run", { answers: [] }, false],
])("`%s` with %j names the backups, and asks nothing", async (line, options, deploys) => {
  const { davit, isDeployed } = await shop(() => TWO);
  const { code, said, asked } = await davit(line, options);
  expect([code, asked, isDeployed()]).toEqual([0, [], deploys]);
  expect(said).toContain(deploys ? "has 2 backups of it" : `run davit secret create backup_key, then ${RESTORE}`);
});

test("backups that this cluster has made are only named, because the owner has deleted their volume", async () => {
  const { davit } = await shop(() => [{ id: "a", atMs: 1_000 }]);
  expect(await davit("deploy -d")).toMatchObject({ code: 0, said: expect.stringContaining("has a backup of it") });
});

test("an existing volume, a preview and the volumes of replicas are not looked for", async () => {
  const { davit, listed } = await shop(() => TWO);
  await davit("deploy -d --yes");
  expect(listed.splice(0)).toEqual(["shop_db", "shop_files"]);
  const perReplica = await shop(() => TWO, { backup: BACKUP, per_replica: true });
  for (const run of [davit("deploy -d"), davit("deploy -d -p other --expires 1h"), perReplica.davit("deploy -d")])
    expect(await run).toMatchObject({ code: 0, said: expect.not.stringContaining("earlier backups") });
  expect([listed, perReplica.listed]).toEqual([[], []]);
});

test.each([
  ["no repository", failing("unable to open config file: Lstat: file does not exist")],
  ["no backups", () => []],
  ["only an incomplete one", () => [{ id: "a", atMs: 0, isIncomplete: true }]],
])("with %s, nothing is asked", async (_, list) => {
  const { davit } = await shop(list);
  expect(await davit("deploy -d", { answers: [] })).toMatchObject({ code: 0, asked: [] });
});

test("the backups of an earlier cluster need its recovery key, which replaces no password that is in use", async () => {
  const { davit, createSecret, backend } = await shop(failing("Fatal: wrong password or no key found"));
  await createSecret("backup_key");
  backend.model.node("n2");
  const hint = async () => (await davit("deploy --dry-run")).said;
  expect(await hint()).toContain(`create volume_backup_password, then run ${RESTORE} --ssh-key backup_key --node NODE`);
  await createSecret("volume_backup_password");
  expect(await hint()).toContain(
    `create earlier_recovery_key, then run ${RESTORE} --password-secret earlier_recovery_key`,
  );
});

test("a server that does not answer is tried once, and stops no deployment", async () => {
  const { davit, listed } = await shop(failing("connection timed out"));
  const { said, asked } = await davit("deploy -d", { answers: ["n"] });
  expect(said).toMatch(/shop_files is new, and davit cannot tell whether .*: connection timed out/);
  expect([asked.length, listed]).toEqual([0, ["shop_db"]]);
});

test.each([
  ["not_found", false],
  ["timeout", true],
] as const)("if the request fails with %s, a script still deploys", async (code, warns) => {
  const { davit, client } = await shop(() => TWO);
  const call = (route: string, ...rest: unknown[]) =>
    route.endsWith("earlier-backups")
      ? Promise.reject(new DavitError(code, "no answer"))
      : Reflect.apply(client, undefined, [route, ...rest]);
  const result = await davit("deploy -d", { client: Object.assign(call, client) });
  expect([result.code, result.said.includes("shop_db, shop_files: no answer")]).toEqual([0, warns]);
});
