// Tests where services run whose image declares a VOLUME, which volumes their tasks get, and what davit advises.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { imageVolumePinsOf } from "#core/facts/volumes/image-volumes.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { setList } from "#test/set-list.ts";
import { paste, problemsOf } from "./owner.ts";
import { folderWith, serveServices } from "./shop.ts";

const N1 = asId<"node">("n1");

async function start(settings: object = {}) {
  const serving = await serveServices();
  const { backend } = serving;
  const { model } = backend;
  const { state } = model;
  for (const { id } of state.node.values()) model.useOldAgent(id, PROTOCOL_VERSION);
  backend.localImageOf = () => ({ isPresent: true, volumes: ["/data"] });
  const deploy = (more: object, flag = "--detach"): Promise<string> => {
    const services = { db: { image: "stateful:v1", ...settings, ...more } };
    return paste(
      serving,
      `davit deploy -f ${folderWith({ "a.yaml": JSON.stringify({ services }) })}/a.yaml -p shop ${flag}`,
    );
  };
  const service = () => state.service.values().find(({ name }) => name === "shop_db") ?? expect.fail("no service");
  /** Lets time pass, and returns the node and the volume of each replica. */
  const replicas = (): readonly string[] => {
    backend.run(60_000);
    const tasks = model.running(service().id).toSorted((a, b) => a.slot - b.slot);
    return tasks.map(({ id, nodeId }) => `${nodeId} ${state.taskStatus.get(id)?.imageVolumes?.["/data"]}`);
  };
  await deploy({});
  return { serving, model, deploy, service, replicas, first: replicas() };
}

test.each([{ replicas: 1 }, { replicas: 3 }, { mode: "global" }])(
  "each task of %o keeps its volume over a stop, an update, and an image without that path",
  async (mode) => {
    const { serving, deploy, replicas, first } = await start({ deploy: mode });
    expect(first.join()).not.toContain("undefined");
    await paste(serving, "davit stop -p shop --detach");
    expect(replicas()).toEqual([]);
    await deploy({ image: "web:v1" });
    replicas();
    await deploy({ image: "stateful:v2" });
    expect(replicas().toSorted()).toEqual(first.toSorted());
  },
);

test("a single replica waits for its host, until it gets the key that the plan names", async () => {
  const { serving, model, deploy, replicas } = await start();
  expect(await deploy({ user: "1" }, "--dry-run")).toMatch(/waits while that host is down.*unpinned: \[\/data\]/);
  model.lose(N1);
  expect(replicas()).toEqual([]);
  expect(JSON.stringify(await problemsOf(serving))).toContain("x-davit.unpinned: [/data]");
  await deploy({ "x-davit": { unpinned: ["/data"] } });
  expect(replicas()).toEqual([expect.stringMatching(/^n2/)]);
});

test("tasks that overlap in an update never share a volume, and the plan says so", async () => {
  const { deploy, replicas, first } = await start({ deploy: { update_config: { order: "start-first" } } });
  expect(await deploy({ user: "1" })).toContain("To keep the data, set volumes: [/data]");
  expect(replicas()).not.toEqual(first);
});

test("status names the data of a service from an earlier release, and the restart keeps and protects it", async () => {
  const { serving, model, deploy, service, replicas, first } = await start();
  const { keepsHostTies: _, ...earlier } = service();
  model.state.service.set(earlier.id, earlier);
  expect(await deploy({})).toContain("nothing to change");
  const command = "davit service restart shop_db";
  expect(JSON.stringify(await problemsOf(serving))).toContain(command);
  await paste(serving, `${command} --detach`);
  expect(replicas()).toEqual(first);
  expect(JSON.stringify(await problemsOf(serving))).not.toContain(command);
  model.lose(N1);
  expect(replicas()).toEqual([]);
});

test("a replica whose host has given its name to another one starts there after the command that status names", async () => {
  const { serving, model, replicas } = await start();
  await paste(serving, "davit stop -p shop --detach");
  replicas();
  // davit 0.4.0 has left such a pin when it replaced a host.
  const imageVolumePins = imageVolumePinsOf(model.state).map((pin) => ({
    ...pin,
    nodeId: asId<"node">("gone"),
    hostKey: "old",
  }));
  setList(model.state, "imageVolumePin", imageVolumePins);
  await paste(serving, "davit start -p shop --detach");
  expect(replicas()).toEqual([]);
  expect(JSON.stringify(await problemsOf(serving))).toContain(
    "without that data: to start there, run `davit node activate n1`",
  );
  await paste(serving, "davit node activate n1");
  expect(replicas()).toEqual([expect.stringMatching(/^n1/)]);
});

test("a drain says how an image's volume gets a name, and the named volume has that data", async () => {
  const { serving, replicas, first } = await start();
  const [, name = ""] = /name: (\S+) \}/.exec(await paste(serving, "davit node drain n1 --yes --detach")) ?? [];
  expect(first).toEqual([`n1 ${name}`]);
  const file = { services: { db: { image: "stateful:v1", volumes: ["data:/data"] } }, volumes: { data: { name } } };
  await paste(serving, `davit deploy -f ${folderWith({ "a.yaml": JSON.stringify(file) })}/a.yaml -p shop --detach`);
  expect(replicas()).toEqual([]);
  expect(await serving.client("GET /v1/volumes/{ref}", { ref: name })).toMatchObject({ nodes: ["n1"] });
});
