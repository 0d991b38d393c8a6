// Compares davit with Docker Swarm on the same three hosts: the time to start tasks, to finish an update, and to
// reschedule the tasks of a dead host. The baseline (`floor`) starts the same containers through the Docker API with
// the same concurrency.

import { type Cluster, waitUntil } from "#test/lab/harness/cluster.ts";
import type { Lab } from "#test/lab/harness/lab.ts";
import { DirectEngine, runMany, untilRunning } from "../harness/engine.ts";
import { formatWithRange, median, type Row } from "../harness/statistics.ts";

type Order = "stop-first" | "start-first";
type Tag = "v1" | "v2";

/** An orchestrator that runs the service `web`. Only one is in use at a time. */
type Orchestrator = {
  readonly label: string;
  readonly setUp: () => Promise<void>;
  readonly create: (replicas: number) => Promise<unknown>;
  readonly update: (tag: Tag, order: Order) => Promise<unknown>;
  readonly remove: () => Promise<unknown>;
  readonly tearDown: () => Promise<void>;
};

type Measurement = {
  readonly what: string;
  /** Upper limit for davit's median divided by the one that it is compared with. */
  readonly maxRatio: number;
  readonly run: (contender: Orchestrator, engines: readonly DirectEngine[]) => Promise<number>;
  readonly floor?: (engines: readonly DirectEngine[]) => Promise<number>;
};

/** The number of containers that the agent starts concurrently on two cores. */
const STARTS_AT_ONCE = 4;
const UPDATE_REPLICAS = 6;
const GRACE_S = 1;
/**
 * Not the default bridge: on every other network the engine sets up a resolver in each container, as it does for Swarm
 * and davit.
 */
const PLAIN_NETWORK = "floor";
/** Long enough for an orchestrator or an engine to start 30 tasks on a busy machine. */
const WAIT_TIMEOUT_MS = 300_000;

/** Upper limits for davit's median divided by that of the engines alone. */
const MAX_RATIOS_TO_ENGINES = { "start-first": 1.3, "stop-first": 1.6 } as const;

/** Pulls the images and creates the baseline's network. Returns a function that names the images. */
async function prepareHosts(cluster: Cluster): Promise<(tag: Tag) => string> {
  const image = (tag: Tag): string => `${cluster.lab.registry}/web:${tag}`;
  for (const tag of ["v1", "v2"] as const)
    await Promise.all(cluster.nodes.map((node) => cluster.lab.on(node, `docker pull -q ${image(tag)}`)));
  await Promise.all(cluster.nodes.map((node) => cluster.lab.on(node, `docker network create ${PLAIN_NETWORK}`)));
  return image;
}

/** Measures the two updates beside the engines alone, without Swarm. */
export async function measureRollouts(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const image = await prepareHosts(cluster);
  const contender = davitOn(cluster, image);
  const rows: Row[] = [];
  for (const order of ["start-first", "stop-first"] as const) {
    const measurement = update(order, MAX_RATIOS_TO_ENGINES[order], image);
    const { davit, floor } = emptyTimes();
    for (let run = 0; run < runs; run++) {
      davit.push(await withEngines(cluster, (engines) => measurement.run(contender, engines)));
      floor.push(await withEngines(cluster, measurement.floor));
    }
    const ratio = median(davit) / median(floor);
    rows.push({
      what: measurement.what,
      davit: `${formatWithRange(davit)} (× ${ratio.toFixed(2)})`,
      floor: `engines alone ${formatWithRange(floor)}`,
      target: `≤ ${measurement.maxRatio} × the engines alone`,
      holds: ratio <= measurement.maxRatio,
    });
  }
  return rows;
}

/** Runs alternate, so that a change in the machine's speed affects both orchestrators. */
export async function measureAgainstSwarm(cluster: Cluster, runs: number): Promise<readonly Row[]> {
  const image = await prepareHosts(cluster);
  const contenders = { davit: davitOn(cluster, image), swarm: swarmOn(cluster, image) };
  const measurements = [
    creation(6, 0.5, image("v1")),
    creation(30, 0.8, image("v1")),
    update("stop-first", 0.25, image),
    update("start-first", 0.6, image),
    hostLoss(cluster),
  ];
  const times = new Map(measurements.map((each) => [each, emptyTimes()]));
  for (let run = 0; run < runs; run++) {
    for (const name of ["swarm", "davit"] as const) {
      const contender = contenders[name];
      await contender.setUp();
      try {
        for (const [measurement, { [name]: list }] of times)
          list.push(await withEngines(cluster, (engines) => measurement.run(contender, engines)));
      } finally {
        await contender.tearDown();
      }
    }
    for (const [{ floor }, list] of times) if (floor !== undefined) list.floor.push(await withEngines(cluster, floor));
  }
  return [...times].map(([measurement, list]) => rowOf(measurement, list));
}

type Times = { readonly davit: number[]; readonly swarm: number[]; readonly floor: number[] };

function emptyTimes(): Times {
  return { davit: [], swarm: [], floor: [] };
}

function rowOf({ what, maxRatio }: Measurement, { davit, swarm, floor }: Times): Row {
  const ratio = median(davit) / median(swarm);
  return {
    what,
    davit: `${formatWithRange(davit)} (× ${ratio.toFixed(2)})`,
    floor: `Swarm ${formatWithRange(swarm)}${floor.length === 0 ? "" : `; engines alone ${formatWithRange(floor)}`}`,
    target: `≤ ${maxRatio} × Swarm`,
    holds: ratio <= maxRatio,
  };
}

async function withEngines<Value>(
  { lab, nodes }: Cluster,
  use: (engines: readonly DirectEngine[]) => Promise<Value>,
): Promise<Value> {
  return await use(await Promise.all(nodes.map((node) => DirectEngine.open(lab, node))));
}

function creation(replicas: number, maxRatio: number, image: string): Measurement {
  return {
    what: `create ${replicas} tasks on three nodes`,
    maxRatio,
    async run(contender, engines) {
      const started = performance.now();
      await contender.create(replicas);
      await untilRunning(engines, contender.label, replicas, WAIT_TIMEOUT_MS);
      const tookMs = performance.now() - started;
      await remove(contender, engines);
      return tookMs;
    },
    async floor(engines) {
      const { tookMs, clean } = await runMany(engines, {
        image,
        network: PLAIN_NETWORK,
        count: replicas,
        parallel: STARTS_AT_ONCE,
      });
      await clean();
      return tookMs;
    },
  };
}

function update(order: Order, maxRatio: number, image: (tag: Tag) => string): Required<Measurement> {
  return {
    what: `rolling update of ${UPDATE_REPLICAS} tasks, ${order}`,
    maxRatio,
    async run(contender, engines) {
      await contender.create(UPDATE_REPLICAS);
      await untilRunning(engines, contender.label, UPDATE_REPLICAS, WAIT_TIMEOUT_MS);
      const before = new Set((await Promise.all(engines.map((engine) => engine.running(contender.label)))).flat());
      const started = performance.now();
      await contender.update("v2", order);
      await untilRunning(engines, contender.label, UPDATE_REPLICAS, WAIT_TIMEOUT_MS, before);
      const tookMs = performance.now() - started;
      await remove(contender, engines);
      return tookMs;
    },
    async floor(engines) {
      const share = { network: PLAIN_NETWORK, parallel: STARTS_AT_ONCE };
      const old = await runMany(engines, { ...share, image: image("v1"), count: UPDATE_REPLICAS });
      const made: { readonly engine: DirectEngine; readonly id: string }[] = [];
      const started = performance.now();
      for (const [at, { engine, id }] of old.containers.entries()) {
        if (order === "stop-first") await engine.stop(id, GRACE_S);
        made.push({ engine, id: await engine.run(`floor-new-${at}`, image("v2"), PLAIN_NETWORK) });
        if (order === "start-first") await engine.stop(id, GRACE_S);
      }
      const tookMs = performance.now() - started;
      await Promise.all(made.map(({ engine, id }) => engine.remove(id)));
      await old.clean();
      return tookMs;
    },
  };
}

/**
 * The first node is the Swarm manager. The other nodes take turns to crash, because davit places fewer tasks on a node
 * that fails repeatedly.
 */
function hostLoss({ lab, coordinator, nodes }: Cluster): Measurement {
  const victims = nodes.slice(1);
  const seen = new Map<Orchestrator, number>();
  return {
    what: "replace the tasks of a lost host",
    maxRatio: 0.3,
    async run(contender, engines) {
      const turn = seen.get(contender) ?? 0;
      seen.set(contender, turn + 1);
      const victim = victims[turn % victims.length] ?? "";
      const others = engines.filter(({ host }) => host !== victim);
      await contender.create(UPDATE_REPLICAS);
      await untilRunning(engines, contender.label, UPDATE_REPLICAS, WAIT_TIMEOUT_MS);
      const started = performance.now();
      await lab.crash(victim);
      await untilRunning(others, contender.label, UPDATE_REPLICAS, WAIT_TIMEOUT_MS);
      const tookMs = performance.now() - started;
      await lab.start(victim);
      await lab.wait(victim);
      await waitUntil("all nodes are ready", WAIT_TIMEOUT_MS, async () => {
        const views = await coordinator.get<readonly { readonly presence: string }[]>("/v1/nodes");
        return views.every(({ presence }) => presence === "ready");
      });
      await remove(contender, others);
      return tookMs;
    },
  };
}

async function remove(contender: Orchestrator, engines: readonly DirectEngine[]): Promise<void> {
  await contender.remove();
  await untilRunning(engines, contender.label, 0, WAIT_TIMEOUT_MS);
}

function davitOn({ coordinator }: Cluster, image: (tag: Tag) => string): Orchestrator {
  let replicas = 0;
  const deploy = (tag: Tag, order: Order): Promise<string> => {
    const web = { image: image(tag), stop_grace_period: `${GRACE_S}s`, deploy: { replicas, update_config: { order } } };
    const stdin = JSON.stringify({ name: "race", services: { web } });
    return coordinator.must(["deploy", "-f", "-", "--name", "race", "--detach"], { stdin });
  };
  return {
    label: "davit.stack=race",
    setUp: () => Promise.resolve(),
    create(count) {
      replicas = count;
      return deploy("v1", "stop-first");
    },
    update: deploy,
    remove: () => coordinator.must(["stack", "rm", "race"]),
    tearDown: () => Promise.resolve(),
  };
}

/** Runs the service on an overlay network, as a stack would. All hosts leave the swarm at the end. */
function swarmOn({ lab, nodes }: Cluster, image: (tag: Tag) => string): Orchestrator {
  const [manager = "", ...workers] = nodes;
  const onManager = (command: string): Promise<string> => lab.on(manager, `docker ${command}`);
  return {
    label: "com.docker.swarm.service.name=race",
    async setUp() {
      await Promise.all(nodes.map((node) => turnOffLiveRestore(lab, node)));
      await onManager(`swarm init --advertise-addr ${lab.ip(manager)}`);
      const token = await onManager("swarm join-token -q worker");
      await joinAll(lab, workers, token, lab.ip(manager));
      await onManager("network create --driver overlay race");
    },
    create: (count) =>
      onManager(
        `service create --detach --name race --network race --replicas ${count} --stop-grace-period ${GRACE_S}s ${image("v1")}`,
      ),
    update: (tag, order) => onManager(`service update --detach --update-order ${order} --image ${image(tag)} race`),
    remove: () => onManager("service rm race"),
    async tearDown() {
      await Promise.all(nodes.map((node) => lab.shell(node, "docker swarm leave --force")));
    },
  };
}

/** davit's join turns it on, except that of 0.2.0. Docker refuses to be in a swarm with it. */
async function turnOffLiveRestore(lab: Lab, node: string): Promise<void> {
  const isOff = async (): Promise<boolean> =>
    (await lab.on(node, "docker info --format '{{.LiveRestoreEnabled}}'")) === "false";
  if (await isOff()) return;
  await lab.on(node, `sed -i 's/"live-restore": true/"live-restore": false/' /etc/docker/daemon.json`);
  await lab.on(node, "systemctl reload docker");
  await waitUntil(`live-restore is off on ${node}`, WAIT_TIMEOUT_MS, isOff);
}

async function joinAll(lab: Lab, workers: readonly string[], token: string, manager: string): Promise<void> {
  await Promise.all(workers.map((node) => lab.on(node, `docker swarm join --token ${token} ${manager}:2377`)));
}
