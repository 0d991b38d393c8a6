// Tests with Compose files and the command line where services run that depend on their hosts, and each way out that
// davit names when such a host is unavailable.

import { expect, test } from "vitest";
import { parse } from "yaml";
import { asId } from "#core/base/ids.ts";
import { removeNode } from "#core/commands/nodes/nodes.ts";
import { applyChanges } from "#core/model/world.ts";
import { separatedServices } from "#core/place/rebalance.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { allLists, pinFrom } from "#test/fakes/pins.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { expectRemedyEnds, paste, problemOf, problemsOf } from "./owner.ts";
import { folderWith, serveServices } from "./shop.ts";

const N1 = asId<"node">("n1");
const DB = { image: "db:v1", volumes: ["/srv/db:/data"] };
const READER = { image: "web:v1", volumes: ["/srv/db/public:/www:ro"] };
const TRAEFIK = { image: "traefik:v3", volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"] };
const ROUTED = {
  image: "web:v1",
  labels: { "traefik.http.routers.a.rule": "Host(`a.test`)", "traefik.http.services.a.loadbalancer.server.port": "80" },
};

function on(rule: string, replicas = 1) {
  return { deploy: { replicas, placement: { constraints: [`node.hostname ${rule}`] } } };
}

/** Serves three empty nodes, of which the first task gets n1. */
async function start(first: object) {
  const serving = await serveServices();
  const { model } = serving.backend;
  const { state } = model;
  model.node("n3");
  for (const { id } of state.node.values()) model.useOldAgent(id, PROTOCOL_VERSION);
  const deploy = (services: object, name = "shop"): Promise<string> => {
    const folder = folderWith({ "compose.yaml": JSON.stringify({ name, services, volumes: { a: {}, b: {}, c: {} } }) });
    return paste(serving, `davit deploy -f ${folder}/compose.yaml --name ${name} --detach`);
  };
  /** Lets time pass, and returns the nodes of the tasks that run, by slot. */
  const nodesOf = (...names: readonly string[]) => {
    serving.backend.run(30_000);
    return names.flatMap((name) => {
      const id = state.service.values().find((one) => one.name.endsWith(`_${name}`))?.id ?? "";
      return model
        .running(id)
        .toSorted((a, b) => a.slot - b.slot)
        .map(({ nodeId }) => nodeId);
    });
  };
  const output = await deploy(first);
  const node = state.node.get(N1) ?? expect.fail("no node");
  const outages = {
    lost: () => model.lose(N1),
    drained: () => paste(serving, "davit node drain n1 --detach --yes"),
    removed: () => {
      applyChanges(state, removeNode(N1)(state, commandContext(model.nowMs)).changes);
      model.presence.delete(N1);
    },
  };
  return { serving, model, state, node, deploy, nodesOf, output, outages };
}

const WAYS_OUT = [
  ["node.hostname == THAT_NODE", on("== n2")],
  ["node.hostname != n1", on("!= n1")],
  ["x-davit.unpinned: [/data]", { "x-davit": { unpinned: ["/data"] } }],
] as const;

test.each(
  (["lost", "drained", "removed"] as const).flatMap((outage) => WAYS_OUT.map((way) => [outage, ...way] as const)),
)(
  "a service and its reader wait for the %s node with their folder, until the owner sets %s",
  async (outage, advice, change) => {
    const { serving, deploy, nodesOf, outages } = await start({ db: DB, web: READER });
    expect(nodesOf("db", "web")).toEqual(["n1", "n1"]);
    await outages[outage]();
    expect(nodesOf("db", "web")).toEqual([]);
    const { reason, remedy } = await problemOf(serving, "service_degraded");
    expect(reason).toContain("folder /srv/db: its data is on n1");
    expect(remedy).toContain(advice);
    await deploy({ db: { ...DB, ...change }, web: READER });
    expect(nodesOf("db", "web")).toEqual(["deploy" in change ? "n2" : "n3", "n2"]);
  },
);

test("a reader stops waiting as soon as its writer is told to leave the lost node", async () => {
  const { model, deploy, nodesOf, outages } = await start({ db: DB, web: READER });
  outages.lost();
  model.missing.add("db:v2");
  await deploy({ db: { ...DB, image: "db:v2", ...on("== n3") }, web: READER });
  expect(nodesOf("web")).toEqual(["n3"]);
});

test("a command that waits for a freed reader succeeds, although its old task is still on the lost node", async () => {
  const { serving, deploy, nodesOf, outages } = await start({ db: DB, web: READER });
  outages.lost();
  expect(nodesOf("web")).toEqual([]);
  await deploy({ db: { ...DB, ...on("!= n1") }, web: READER });
  await paste(serving, "davit service scale shop_web=1");
});

test("the remedy for a service that waits for a drained node starts it there", async () => {
  const { serving, nodesOf, outages } = await start({ db: DB });
  await outages.drained();
  await expectRemedyEnds(serving, "service_degraded");
  expect(nodesOf("db")).toEqual(["n1"]);
});

test.each([true, false])(
  "a service continues on a host that joins under the old name only if it is the same one (%s)",
  async (isSame) => {
    const { model, state, node, nodesOf, outages } = await start({ db: DB });
    outages.removed();
    const id = model.node("again");
    state.node.set(id, { ...node, id, subnet: "10.210.9.0/24", hostKey: isSame ? node.hostKey : "new" });
    expect(nodesOf("db")).toEqual(isSame ? [id] : []);
  },
);

test("a stack that is removed and deployed again returns to its folder, and another stack finds it too", async () => {
  const { serving, deploy, nodesOf } = await start({ db: { ...DB, ...on("== n3") } });
  await paste(serving, "davit stack rm shop --detach");
  expect(await deploy({ db: DB })).toContain("waits while that host is down");
  await deploy({ web: READER }, "blog");
  expect(nodesOf("db", "web")).toEqual(["n3", "n3"]);
});

test("replicas spread, and each stays on its node over a shutdown and an update", async () => {
  const db = { ...DB, deploy: { replicas: 2 } };
  const { model, deploy, nodesOf } = await start({ db });
  model.leaving.add(N1);
  expect(nodesOf("db")).toEqual(["n1", "n2"]);
  model.reconnect(N1);
  await deploy({ db: { ...db, image: "db:v2", deploy: { replicas: 2, update_config: { order: "start-first" } } } });
  expect(nodesOf("db")).toEqual(["n1", "n2"]);
});

test("the rollback of a failed move returns to the folder", async () => {
  const { serving, model, deploy, nodesOf } = await start({ db: DB });
  model.missing.add("db:v2");
  await deploy({ db: { ...DB, image: "db:v2", ...on("== n2") } });
  await paste(serving, "davit service rollback shop_db --detach");
  expect(nodesOf("db")).toEqual(["n1"]);
});

test("services that are joined by a chain of folders and volumes start where the last of them must run", async () => {
  const { nodesOf } = await start({
    a: { image: "a", volumes: ["a:/a"] },
    b: { image: "b", volumes: ["a:/a", "/srv/db:/db:ro"] },
    c: { ...DB, ...on("== n3") },
  });
  expect(nodesOf("a", "b", "c")).toEqual(["n3", "n3", "n3"]);
});

test("a sidecar's folder keeps its main service on the node", async () => {
  const { nodesOf, outages } = await start({ vpn: { image: "vpn" }, db: { ...DB, network_mode: "service:vpn" } });
  expect(nodesOf("vpn", "db")).toEqual(["n1", "n1"]);
  outages.lost();
  expect(nodesOf("vpn", "db")).toEqual([]);
});

test("a job runs where its first run has written", async () => {
  const { serving, state, outages } = await start({ dump: { ...DB, deploy: { mode: "replicated-job" } } });
  await outages.drained();
  expect((await problemOf(serving, "job_blocked")).reason).toContain("folder /srv/db");
  expect([...state.task.values()].flatMap(({ nodeId }) => nodeId ?? [])).toEqual(["n1"]);
});

test("a service with a network folder fails over to a node that has mounted it", async () => {
  const { state, nodesOf, outages } = await start({ db: DB });
  for (const status of state.nodeStatus.values())
    if (status.id !== "n2") state.nodeStatus.set(status.id, { ...status, networkMounts: ["/srv"] });
  outages.lost();
  expect(nodesOf("db")).toEqual(["n3"]);
});

test("a service from an earlier release keeps its task and its failover, until the remedy ties it to its folder", async () => {
  const { serving, model, state, deploy, nodesOf, outages } = await start({ db: DB });
  for (const { keepsHostTies: _, ...service } of state.service.values()) state.service.set(service.id, service);
  state.folderPin.clear();
  const taskIds = [...state.task.keys()];
  await deploy({ db: DB });
  expect([...state.task.keys()]).toEqual(taskIds);
  expect(await outages.drained()).toContain("shop_db would start without the data that it has in /srv/db");
  expect(nodesOf("db")).toEqual(["n2"]);
  await expectRemedyEnds(serving, "service_data_at_risk");
  model.lose(asId("n2"));
  expect(nodesOf("db")).toEqual([]);
});

test("the remedy for a scheduled job from an earlier release ties it to its folder, and does not run it", async () => {
  const { serving, state } = await start({
    dump: { ...DB, deploy: { mode: "replicated-job" }, "x-davit": { schedule: "0 3 * * *" } },
  });
  await paste(serving, "davit job run shop_dump --detach");
  for (const { keepsHostTies: _, ...service } of state.service.values()) state.service.set(service.id, service);
  await expectRemedyEnds(serving, "service_data_at_risk");
  expect(state.run.size).toBe(1);
});

test("status names a reader that a constraint keeps from its writer", async () => {
  const { serving, deploy } = await start({ db: DB });
  await deploy({ db: DB, web: { ...READER, ...on("== n2") } });
  expect((await problemOf(serving, "service_apart")).summary).toBe("does not see the files of shop_db");
});

test("a confined stack does not follow the folder of another stack", async () => {
  const { serving, deploy, nodesOf } = await start({ db: DB });
  await paste(serving, "davit token create ann --role deployer --stack blog --confined");
  await deploy({ web: READER }, "blog");
  expect(nodesOf("db", "web")).toEqual(["n1", "n2"]);
});

test("Traefik and the services with its labels start together and fail over together", async () => {
  const { nodesOf, outages } = await start({ a: ROUTED, b: ROUTED, other: { image: "db" }, traefik: TRAEFIK });
  expect(nodesOf("a", "b", "traefik", "other")).toEqual(["n1", "n1", "n1", "n2"]);
  outages.lost();
  expect(nodesOf("a", "b", "traefik")).toEqual(["n3", "n3", "n3"]);
});

test("status names what Traefik cannot see, and the routes that it prints end the problem", async () => {
  const services = { a: { ...ROUTED, ...on("== n2") }, traefik: { ...TRAEFIK, ...on("== n1") } };
  const { serving, deploy } = await start(services);
  const { summary, remedy } = await problemOf(serving, "service_apart");
  expect(summary).toBe("cannot see shop_a");
  const line = "x-davit: {ingress: [{host: a.test, port: 80, tls: off}]}";
  expect(remedy).toContain(line);
  await deploy({ ...services, a: { ...services.a, ...(parse(line) as object) } });
  expect(await problemsOf(serving)).toEqual([]);
});

test("another program with Docker's socket runs with its stack, but replicas keep their spread", async () => {
  const { serving, nodesOf } = await start({
    a: { image: "a" },
    logs: { ...TRAEFIK, image: "dozzle" },
    web: { image: "web", deploy: { replicas: 2 } },
  });
  expect(nodesOf("a", "logs", "web")).toEqual(["n1", "n1", "n2", "n3"]);
  expect((await problemOf(serving, "service_apart")).summary).toBe("cannot see shop_web");
});

test("services with the same image and separate volumes take different nodes, although one node is emptier", async () => {
  const { deploy, nodesOf } = await start({ web: { image: "web", ...on("!= n1", 8) } });
  await deploy(
    Object.fromEntries(["a", "b", "c"].map((name) => [name, { image: "etcd", volumes: [`${name}:/data`] }])),
    "etcd",
  );
  expect(nodesOf("a", "b", "c")).toEqual(["n1", "n2", "n3"]);
});

test("the remedy for replicas on one node spreads them", async () => {
  await expectRemedyEnds(await serveServices(serviceOf("shop", "web", { replicas: 2 })), "service_on_one_node", {
    answers: ["y"],
  });
});

test("a host folder keeps a volume from moving, but not its second copy from being promoted", async () => {
  const { serving, model, state, nodesOf, outages } = await start({
    db: { ...DB, volumes: ["a:/a", "/srv/logs:/logs"] },
  });
  const volume = state.volume.values().find(({ name }) => name === "shop_a") ?? expect.fail("no volume");
  const { id } = volume;
  await expect(serving.client("POST /v1/volumes/{ref}/move", { ref: id, body: {} })).rejects.toThrow("/srv/logs");
  state.volume.set(id, { ...volume, copy: { everyMs: 60_000 } });
  state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: asId("n2"), snapshotAtMs: model.nowMs });
  outages.lost();
  expect(nodesOf("db")).toEqual([]);
  await serving.client("POST /v1/volumes/{ref}/promote", { ref: id });
  expect(nodesOf("db")).toEqual(["n2"]);
});

test("a service from an earlier release stays with its image's volume when its proxy changes, and in a rebalance", async () => {
  const app = { ...ROUTED, image: "stateful:v1" };
  const { serving, model, state, deploy, nodesOf } = await start({ app });
  for (const { keepsHostTies: _, ...service } of state.service.values()) state.service.set(service.id, service);
  await deploy({ app, traefik: { ...TRAEFIK, ...on("== n2") } });
  expect(separatedServices(serving.backend.world(), model.nowMs).filter((one) => one.hasRoomElsewhere)).toEqual([]);
  await paste(serving, "davit rebalance --yes");
  expect(nodesOf("app")).toEqual(["n1"]);
});

test("a deployment does not take an edit for sent while the node of its volume is removed", async () => {
  const { serving, state, outages } = await start({ web: { image: "web", ...on("== n3") } });
  const compose = JSON.stringify({ services: { db: { image: "db", volumes: ["./a.conf:/a.conf"] } } });
  const deploy = (text: string): Promise<string> =>
    paste(serving, `davit deploy -f ${folderWith({ "a.yaml": compose, "a.conf": text })}/a.yaml -p blog --detach`);
  await deploy("old");
  for (const pin of allLists(state.volumePin))
    state.volumePin.set(pin.id, pinFrom({ ...pin, createdOnNodeIds: pin.nodeIds }));
  outages.removed();
  const output = await deploy("new");
  expect(output).not.toContain("gets the edited files");
  expect(output).toContain("your changes of './a.conf' are not sent");
});

test("a service with host-gateway runs with one in the host's network, and status says if its replicas do not", async () => {
  const exporter = { image: "exporter", network_mode: "host" };
  const scraper = { image: "scraper", extra_hosts: ["host.docker.internal:host-gateway"] };
  const { serving, deploy, nodesOf } = await start({ exporter, scraper });
  expect(nodesOf("exporter", "scraper")).toEqual(["n1", "n1"]);
  await deploy({ exporter, scraper: { ...scraper, deploy: { replicas: 2 } } });
  expect((await problemOf(serving, "service_apart")).summary).toBe("cannot reach shop_exporter through host-gateway");
  await deploy({ exporter: { ...exporter, ...on("== n1") }, scraper: { ...scraper, ...on("== n1", 2) } });
  expect(nodesOf("exporter", "scraper")).toEqual(["n1", "n1", "n1"]);
});

test("the remedy for a failed restart repeats it, and returns to no earlier version", async () => {
  const { serving, model, deploy, nodesOf } = await start({ web: { image: "web:v1" } });
  await deploy({ web: { image: "web:v2" } });
  model.missing.add("web:v2");
  await paste(serving, "davit service restart shop_web --detach");
  serving.backend.run(120_000);
  const [problem] = await problemsOf(serving);
  expect(problem?.remedy).toContain("repeat the restart: `davit service restart shop_web`");
  model.missing.clear();
  await paste(serving, "davit service restart shop_web --detach");
  expect(nodesOf("web")).toHaveLength(1);
  expect(await problemsOf(serving)).toEqual([]);
});
