// Tests that no key of a declared volume is dropped in silence, and that a local folder gets backups where its data is.

import { expect, test } from "vitest";
import { createClient } from "#client/client.ts";
import { KNOWN_KEYS } from "#compose/keys/table.ts";
import { localProject } from "../../local-project.ts";

const DEVICE = { driver_opts: { type: "none", o: "bind", device: "./data" } };
const BACKUP = { repository: "n1:/srv/backups" };
const PROTECTED = { ...DEVICE, "x-davit": { backup: BACKUP, copies: 2 } };

/** Each key has the settings that use it, and what the stored volume has if they are obeyed. */
const KEYS: Readonly<Record<string, readonly [settings: object, stored: object]>> = {
  name: [{ name: "own" }, { name: "own" }],
  driver: [{ driver: "cloud" }, { driver: "cloud" }],
  driver_opts: [{ driver_opts: { size: "1g" } }, { driverOpts: { size: "1g" } }],
  external: [{ external: true }, { external: true }],
  labels: [{ labels: { a: "b" } }, { labels: { a: "b" } }],
  per_replica: [{ "x-davit": { per_replica: true } }, { perReplica: true }],
  backup: [{ "x-davit": { backup: { ...BACKUP, keep: { last: 2 } } } }, { backup: { ...BACKUP, keep: { last: 2 } } }],
  copies: [{ "x-davit": { copies: 2 } }, { copy: {} }],
  copy_every: [{ "x-davit": { copies: 2, copy_every: "2m" } }, { copy: { everyMs: 120_000 } }],
  auto_promote: [{ "x-davit": { copies: 2, auto_promote: "1h" } }, { copy: { promoteMs: 3_600_000 } }],
};

type Declaration = { readonly driver_opts?: object; readonly external?: true };
const KINDS: readonly (readonly [kind: string, declaration: Declaration, sources: string, earlier?: string])[] = [
  ["a named volume", {}, "data"],
  ["an external volume", { external: true }, "data"],
  ["a host's folder", { driver_opts: { ...DEVICE.driver_opts, device: "/srv/data" } }, "data"],
  ["a file server", { driver_opts: { type: "nfs", o: "addr=files.test", device: ":/data" } }, "data"],
  ["a local folder", DEVICE, "data"],
  ["a local folder that is mounted by its path", DEVICE, "./data"],
  ["a local folder that is mounted in both ways", DEVICE, "./data data"],
  ["a local folder that has a volume", DEVICE, "data", "./data"],
  ["a local folder that is not mounted", DEVICE, ""],
];

async function shop() {
  const project = await localProject("", { "data/sub/a": "a" });
  const deploy = (sources: string, volumes: object = {}, client = project.client) => {
    const mounts = (sources.match(/\S+/g) ?? []).map((source, index) => `${source}:/mount${index}`);
    const services = { web: { image: "web:v1", volumes: mounts } };
    project.write("compose.yaml", JSON.stringify({ name: "shop", services, volumes }));
    return project.davit("deploy -d", { client });
  };
  const stored = () => [...project.backend.world().state.volume.values()];
  const taskIds = () => [...project.backend.world().state.task.keys()];
  return { ...project, deploy, stored, taskIds };
}

test("the table of this file has every key of a volume", () => {
  const known = ["volumes.*", "volumes.*.x-davit"].flatMap((path) => [...KNOWN_KEYS.childrenOf(path).keys()]);
  expect(known.filter((key) => key !== "x-davit").sort()).toEqual(Object.keys(KEYS).sort());
});

test.for(KINDS)("every key of %s is obeyed or named", async ([, declaration, sources, earlier]) => {
  const dropped: string[] = [];
  for (const [key, [settings, expected]] of Object.entries(KEYS)) {
    const { deploy, stored } = await shop();
    if (earlier !== undefined) await deploy(earlier);
    const options = "driver_opts" in settings && {
      driver_opts: { ...declaration.driver_opts, ...(settings as Declaration).driver_opts },
    };
    const { code, said } = await deploy(sources, { data: { ...declaration, ...settings, ...options } });
    const word = "copy" in expected ? "copies" : key;
    const isNamed = new RegExp(`${code === 0 ? "warning:.*" : ""}\\b${word}\\b`).test(said);
    if (!isNamed && !stored().some((volume) => Bun.deepMatch(expected, volume))) dropped.push(key);
  }
  expect(dropped).toEqual([]);
});

test.each([
  ["./data", "data"],
  ["./data", "./data"],
  ["./data ./data/sub", "data ./data/sub"],
  ["./data/sub ./data", "./data/sub data"],
])("the refusal's hint protects the volume of %s in place, with the mounts %s", async (before, after) => {
  const { deploy, stored, taskIds } = await shop();
  await deploy(before);
  const [tasks, id] = [taskIds(), stored()[0]?.id];
  const { said } = await deploy(after, { data: { "x-davit": PROTECTED["x-davit"] } });
  const line = Bun.YAML.parse(/driver_opts: \{.*\}/.exec(said)?.[0] ?? "") as object;
  expect(await deploy(after, { data: { ...line, "x-davit": PROTECTED["x-davit"] } })).toMatchObject({ code: 0 });
  expect(stored()).toMatchObject([{ id, backup: BACKUP, copy: {} }]);
  expect((await deploy(after, { data: PROTECTED })).said).toContain("nothing to change");
  expect((await deploy(after, { data: DEVICE })).said).toContain("its backups end");
  expect(taskIds()).toEqual(tasks);
  const rebuilt = await shop();
  await rebuilt.deploy(after, { data: PROTECTED });
  expect(rebuilt.stored()).toMatchObject([{ name: "shop_data", backup: BACKUP }]);
});

test("of two volumes with one folder, the settings of only one count, and the other's are named", async () => {
  const { deploy, stored } = await shop();
  const other = { ...DEVICE, "x-davit": { backup: { repository: "n1:/other" } } };
  const { said } = await deploy("plain data other", { plain: DEVICE, data: PROTECTED, other });
  expect(said).toContain("volumes.other.x-davit.backup: has no effect");
  expect(stored()).toMatchObject([{ backup: BACKUP }]);
});

test.each([
  [{ backup: { ...BACKUP, keep: { last: 0 } } }, "gets no backups"],
  [{ copies: 2, copy_every: "10s" }, "gets no second copy"],
])("the invalid settings %j stop the deployment only of a folder that is protected", async (settings, warning) => {
  const { deploy } = await shop();
  const volumes = { data: { ...DEVICE, "x-davit": settings } };
  expect(await deploy("data", volumes)).toMatchObject({ code: 0, said: expect.stringContaining(warning) });
  await deploy("data", { data: PROTECTED });
  expect((await deploy("data", volumes)).code).not.toBe(0);
});

test("a confined stack still deploys without the grant for a folder's backups, and gets them with it", async () => {
  const { deploy, davit, stored, client: admin, url } = await shop();
  const body = { name: "ci", role: "deployer", stack: "shop", confined: true } as const;
  const client = createClient({ kind: "url", url, token: (await admin("POST /v1/tokens", { body })).token });
  const { code, said } = await deploy("data", { data: PROTECTED }, client);
  expect([code, stored()[0]?.backup]).toEqual([0, undefined]);
  await davit(/davit (grant add .*)/.exec(said)?.[1] ?? "");
  await deploy("data", { data: PROTECTED }, client);
  expect(stored()).toMatchObject([{ backup: BACKUP }]);
});

test("one service can be deployed alone although another one runs the commands of its folder's backup", async () => {
  const { davit, write, stored } = await shop();
  const web = { image: "web:v1", volumes: ["data:/data"] };
  const data = { ...DEVICE, "x-davit": { backup: { ...BACKUP, service: "db", before: "dump" } } };
  write("compose.yaml", JSON.stringify({ name: "shop", services: { web, db: web }, volumes: { data } }));
  for (const line of ["deploy -d", "deploy -d web"]) expect(await davit(line)).toMatchObject({ code: 0 });
  expect(stored()).toMatchObject([{ backup: BACKUP }]);
});
