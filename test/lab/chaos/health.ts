// Finds out whether the cluster of a chaos run has healed, from its API, its engines and its services, and which host
// has which role.

import type { StandbyView } from "#contract/cluster/standby.ts";
import type { ClusterProblem, StatusView } from "#contract/monitoring/status.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { findHolders, floatingAddress } from "../address/floating-address.ts";
import type { EngineContainer } from "../harness/lab.ts";
import { MEMBERS, type PairCluster } from "../harness/pair-cluster.ts";
import { callApi } from "./api.ts";
import { within } from "./attempts.ts";
import { HTTP_SERVICES, request, visit } from "./requests.ts";
import type { HostRoles } from "./schedule.ts";

const JOB = "steady_job";
const ENGINE_TIMEOUT_MS = 10_000;
/** These report a failure that is over. They stay until a person acts, or until the next deployment. */
const PAST_PROBLEMS: readonly ClusterProblem["kind"][] = ["service_rolled_back", "volume_move_failed"];

function read<Value>(cluster: PairCluster, path: string, host: string = MEMBERS[0]): Promise<Value> {
  return callApi(cluster, host, "GET", path) as Promise<Value>;
}

/** Returns a sentence for each thing that is wrong. The later, more expensive checks run only if the others pass. */
export async function findUnhealed(cluster: PairCluster): Promise<readonly string[]> {
  for (const check of [checkPair, checkStatus, checkServices, checkEngines, checkRequests, checkFloatingAddress]) {
    const found = await check(cluster).catch((error: unknown) => [String(error)]);
    if (found.length > 0) return found;
  }
  return [];
}

async function checkPair(cluster: PairCluster): Promise<readonly string[]> {
  const views = await Promise.all(MEMBERS.map((host) => read<StandbyView>(cluster, "standby", host)));
  return views.flatMap(({ state, problem }) => (state === "protected" ? [] : [`${state}: ${problem?.message}`]));
}

async function checkStatus(cluster: PairCluster): Promise<readonly string[]> {
  const nodes = await read<readonly NodeView[]>(cluster, "nodes");
  const { problems } = await read<StatusView>(cluster, "status");
  return [
    ...nodes.filter(({ presence }) => presence !== "ready").map(({ name, presence }) => `${name} is ${presence}`),
    ...problems
      .filter(({ kind }) => !PAST_PROBLEMS.includes(kind))
      .map(({ subject, summary, reason }) => `${subject.name} ${summary}: ${reason}`),
  ];
}

async function checkServices(cluster: PairCluster): Promise<readonly string[]> {
  const services = await read<readonly ServiceView[]>(cluster, "services");
  return services.flatMap(({ name, desired, running, healthy, rolloutState = "completed" }) => {
    if (name === JOB) return [];
    if (!["watching", "completed", "rolled_back"].includes(rolloutState)) return [`${name} is ${rolloutState}`];
    return running === desired && healthy === desired
      ? []
      : [`${name}: ${running} of ${desired} run, ${healthy} healthy`];
  });
}

/** Compares the containers that really run with the tasks that should. */
async function checkEngines(cluster: PairCluster): Promise<readonly string[]> {
  const tasks = (await read<readonly TaskView[]>(cluster, "tasks")).filter(
    ({ service, desired }) => service !== JOB && desired === "running",
  );
  const lists = await Promise.all(
    cluster.nodes.map((host) =>
      within(ENGINE_TIMEOUT_MS, `the engine of ${host} does not answer`, listRunning(cluster, host)),
    ),
  );
  const containers = lists.flat().filter(({ Labels }) => Labels["davit.service"] !== JOB);
  return [
    ...containers
      .filter(({ Id }) => !tasks.some(({ containerId }) => containerId === Id))
      .map(({ Names }) => `the container ${Names.join()} runs without a task`),
    ...tasks
      .filter(({ containerId }) => !containers.some(({ Id }) => containerId === Id))
      .map(({ name, node }) => `the task ${name} has no container on ${node}`),
  ];
}

/** Docker's list keeps the former state of a container that has started or exited while the disk was full. */
async function listRunning({ lab }: PairCluster, host: string): Promise<readonly EngineContainer[]> {
  const listed = await lab.containers(host, "davit.service", true);
  const isRunning = async ({ Id }: EngineContainer): Promise<boolean> => {
    const answer = await fetch(`http://engine/containers/${Id}/json`, { unix: lab.engineSocket(host) });
    return ((await answer.json()) as { readonly State?: { readonly Running: boolean } }).State?.Running === true;
  };
  const running = await Promise.all(listed.map(isRunning));
  return listed.filter((_, index) => running[index]);
}

async function checkRequests({ lab, nodes }: PairCluster): Promise<readonly string[]> {
  const failures = nodes.flatMap((host) =>
    HTTP_SERVICES.map((service) =>
      request(service, lab.ip(host)).then(
        () => [],
        (error: unknown) => [`${service.name} through ${host}: ${String(error)}`],
      ),
    ),
  );
  return (await Promise.all(failures)).flat();
}

async function checkFloatingAddress(cluster: PairCluster): Promise<readonly string[]> {
  const holders = await findHolders(cluster);
  if (holders.length !== 1) return [`the floating address is on ${holders.join(" and ") || "no host"}`];
  return await visit(floatingAddress(cluster.lab)).then(
    () => [],
    (error: unknown) => [`the floating address on ${holders.join()}: ${String(error)}`],
  );
}

/** Throws if the API does not answer. */
export async function readRoles(cluster: PairCluster): Promise<HostRoles> {
  const { primary = MEMBERS[0], standby = MEMBERS[1], witness } = await read<StandbyView>(cluster, "standby");
  const tasks = await read<readonly TaskView[]>(cluster, "tasks");
  const hostOf = (name: string): string | undefined =>
    tasks.find(({ service, desired }) => service === name && desired === "running")?.node;
  const [database, writer] = [hostOf("steady_database"), hostOf("updated_one-writer")];
  return { hosts: cluster.nodes, primary, standby, witness, database, "one writer": writer };
}
