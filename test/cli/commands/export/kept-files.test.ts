// Tests which of a stack's Compose files the cluster keeps, and which one `davit export --compose` writes.

import { expect, test } from "vitest";
import { parse } from "yaml";
import { DiskFullError } from "#core/base/errors.ts";
import { reserveUseOf } from "#core/facts/cluster/reserve-use.ts";
import { deployedProject } from "./exporting.ts";

async function shop() {
  const project = await deployedProject("web: {image: web:1}, db: {image: db:1}");
  const edit = (services: string, rest = ""): void =>
    project.write("compose.yaml", `name: shop\nservices: {${services}}\n${rest}`);
  const exported = async () => {
    const { read, said, changes } = await project.exportTo();
    const services = Object.values<{ image: string }>(parse(read("compose.yaml")).services);
    return { images: services.map(({ image }) => image).join(), warnings: said.match(/(?<=warning: ).*/g), changes };
  };
  return { ...project, edit, exported, state: project.backend.model.state };
}

test("a stack without a kept file needs one deployment, which replaces no task and adds no record", async () => {
  const { state, exportTo, must, exported } = await shop();
  for (const deployment of state.deployment.values())
    state.deployment.set(deployment.id, {
      ...deployment,
      services: deployment.services.map(({ origin: _origin, ...rest }) => rest),
    });
  state.secretValue.clear();
  const before = [...state.task.keys(), ...state.deployment.keys(), ...state.serviceVersion.keys()];
  expect(await exportTo()).toMatchObject({ paths: [], said: expect.stringContaining("run davit deploy once") });
  expect(await must("deploy")).toContain("nothing to change");
  expect([...state.task.keys(), ...state.deployment.keys(), ...state.serviceVersion.keys()]).toEqual(before);
  expect(await exported()).toMatchObject({ images: "web:1,db:1", warnings: null });
});

test("on a full disk, a deployment that only removes a service succeeds without its file", async () => {
  const { backend, state, edit, davit, must, exported } = await shop();
  backend.file.onSubmit = (commit) => {
    if (reserveUseOf(state, commit) === "forbidden") throw new DiskFullError("the disk is full");
  };
  edit("web: {image: web:2}");
  expect(await davit("deploy --detach --yes")).toMatchObject({ code: 1, said: expect.stringContaining("is full") });
  edit("web: {image: web:1}");
  expect(await must("deploy --yes")).toContain("has not kept this Compose file");
  backend.file.onSubmit = () => undefined;
  expect(await exported()).toMatchObject({ warnings: ["db is in the file, but is not deployed"] });
  await must("deploy");
  expect(await exported()).toMatchObject({ images: "web:1", warnings: null });
});

test("a file that the previous release has deleted is kept again by the next deployment", async () => {
  const { state, exportTo, must, exported } = await shop();
  state.secretValue.clear();
  expect((await exportTo()).said).toContain("the cluster has no Compose file of it");
  await must("deploy");
  expect((await exported()).images).toBe("web:1,db:1");
});

test("deploying the same file again commits nothing", async () => {
  const { must, backend } = await shop();
  const revision = backend.revision();
  await must("deploy");
  expect(backend.revision()).toBe(revision);
});

test.each([
  ["changes a service", "web: {image: web:2}, db: {image: db:1}"],
  ["adds a service", "web: {image: web:1}, db: {image: db:1}, cache: {image: cache:1}"],
  ["removes a service", "web: {image: web:1}"],
])("after the rollback of a deployment that %s, the export is the earlier file", async (_change, services) => {
  const { edit, must, exported } = await shop();
  edit(services);
  await must("deploy --yes");
  expect((await exported()).images).not.toBe("web:1,db:1");
  await must("rollback --yes");
  const { changes, ...result } = await exported();
  expect(result).toEqual({ images: "web:1,db:1", warnings: null });
  expect(await changes()).toEqual([]);
});

test("a deployment of one service adds only that service's changes to the export", async () => {
  const { edit, must, exported } = await shop();
  edit('web: {image: web:2, volumes: ["files:/files"]}, db: {image: db:2}', "volumes: {files: {}}");
  await must("deploy web");
  const { changes, ...result } = await exported();
  expect(result).toEqual({ images: "web:2,db:1", warnings: null });
  expect(await changes()).toEqual([]);
});

test("an export warns of a shared setting in which the files of its services differ", async () => {
  const { edit, must, exported } = await shop();
  const services = "web: {image: web:1, configs: [c]}, db: {image: db:1, configs: [c]}";
  edit(services, "configs: {c: {content: one}}");
  await must("deploy");
  edit(services, "configs: {c: {content: two}}");
  await must("deploy web");
  expect((await exported()).warnings).toEqual([expect.stringContaining("these differ in configs.c")]);
});

test("later changes are named, also when there are more than the history keeps", async () => {
  const { must, exported } = await shop();
  await must("service update shop_web --image web:2");
  await must("scale db=3");
  expect((await exported()).warnings).toEqual([
    "db has changed since it was deployed from the file: replicas 1 → 3",
    "web has changed since it was deployed from the file: image web:1 → web:2",
  ]);
  for (let version = 3; version < 15; version++) await must(`service update shop_web --image web:${version}`);
  await must("service rm shop_db --yes");
  expect(await exported()).toMatchObject({
    images: "web:1,db:1",
    warnings: [expect.stringMatching(/^web has changed .*14$/), "db is in the file, but is not deployed"],
  });
});

test("files go with their deployments, and with their stack", async () => {
  const { edit, must, state } = await shop();
  for (let version = 2; version < 14; version++) {
    edit(`web: {image: web:${version}}, db: {image: db:1}`);
    await must("deploy");
  }
  expect(state.secretValue.size).toBe(10);
  await must("down --yes");
  expect(state.secretValue.size).toBe(0);
});

test("after a failed update that davit has rolled back by itself, the export is the earlier file", async () => {
  const { edit, must, exported, backend } = await shop();
  backend.model.broken.add("web:bad");
  edit("web: {image: web:bad, deploy: {update_config: {failure_action: rollback}}}, db: {image: db:1}");
  await must("deploy");
  backend.run(600_000);
  expect(await exported()).toMatchObject({ images: "web:1,db:1", warnings: null });
});
