// Decides whether a slot's new task starts before the old one stops, and says why not. If the Compose file makes no
// choice, a server starts first wherever two of its tasks can run side by side. Pure.

import type { UpdateOrderView } from "#contract/services/stacks.ts";
import type { NodeId } from "../../base/ids.ts";
import { stopFirstReason } from "../../facts/services/stop-first.ts";
import { usesDocker } from "../../facts/volumes/hostnames.ts";
import { handOverReason } from "../../facts/volumes/image-volumes.ts";
import { imagePathsOf, localDataOf, placeOf, plainPath } from "../../facts/volumes/local-data.ts";
import { isProgram } from "../../model/services/program.ts";
import type { TaskTemplate } from "../../model/services/service-spec.ts";
import { chosenOrderOf } from "../../model/services/update-policy.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot, Slot } from "../view/service-snapshot.ts";

/** `nodeId` is the node that was found to have room for both tasks. */
export type SlotOrder = Pick<UpdateOrderView, "kind" | "reason"> & { readonly nodeId?: NodeId };

const NO_ROOM: SlotOrder = { kind: "stop-first", reason: "no node has room for a second task" };
/** Programs keep their sockets and lock files there. */
const RUNTIME_FOLDER = /^(\/var)?\/(run|tmp)(\/|$)/;

/** What only one task at a time can have, apart from data. */
const EXCLUSIVE_USES: readonly (readonly [reason: string, applies: (template: TaskTemplate) => boolean])[] = [
  ["it uses Docker", ({ container }) => usesDocker(container)],
  ["it uses devices", usesDevices],
  ["it has a port on its host", ({ ports }) => ports.some(({ mode }) => mode === "host")],
  ["it has no network of its own", ({ container }) => container.networkMode !== undefined || isProgram(container)],
  [
    "it writes to a folder of its host",
    ({ container }) =>
      container.mounts.some((mount) => mount.kind === "bind" && !mount.readOnly && RUNTIME_FOLDER.test(mount.source)),
  ],
];

/** `oldTask` is the task that the new one replaces. */
export function orderOf(view: ClusterView, snapshot: ServiceSnapshot, slot: Slot, oldTask: EvaluatedTask): SlotOrder {
  const { service, version } = snapshot;
  const chosen = chosenOrderOf(version.spec, service.isRollback);
  if (chosen === "stop-first") return { kind: "stop-first", reason: "its configured order says so" };
  // After a failed update, the newest task is not the one that serves.
  const serving = slot.active.find(({ isHealthy }) => isHealthy) ?? oldTask;
  const reason =
    stopFirstReason(version.spec.template) ??
    (chosen === undefined ? overlapRisk(view, snapshot, serving) : handOverReason(version.spec, serving));
  if (reason !== undefined) return { kind: "stop-first", reason };
  const target = { slot: slot.slot, boundNodeId: slot.boundNodeId };
  const nodeFor = (more: Partial<Parameters<ClusterView["simulatePlacement"]>[2]>): NodeId | undefined =>
    view.simulatePlacement(service, version.version, { ...target, ...more })?.nodeId;
  if (chosen === "start-first")
    return nodeFor({}) === undefined ? NO_ROOM : { kind: "start-first", reason: "its configured order says so" };
  // The order must not change where a task runs, unless that node is full.
  const usualNodeId = nodeFor({ replacedTask: serving });
  if (usualNodeId === undefined) return NO_ROOM;
  const candidates = [nodeFor({ boundNodeId: usualNodeId }), nodeFor({ nodesToAvoid: new Set([usualNodeId]) })];
  const nodeId = candidates.find((id) => id !== undefined && view.freeMemory.fits(service.id, id));
  if (nodeId !== undefined) return { kind: "start-first", reason: "it has no local data", nodeId };
  return candidates.every((id) => id === undefined)
    ? NO_ROOM
    : { kind: "stop-first", reason: "too little memory is free for a second task" };
}

/** Returns why two tasks might harm each other, or why nobody would gain from both running. */
function overlapRisk(view: ClusterView, snapshot: ServiceSnapshot, oldTask: EvaluatedTask): string | undefined {
  const { template, ingress = [] } = snapshot.version.spec;
  const { record, status, isHealthy } = oldTask;
  const templates = [template, oldTask.template ?? template];
  const imagePaths = imagePathsOf(record, status);
  const [data] = templates.flatMap(({ container }) => localDataOf(container, imagePaths));
  if (data !== undefined) return `it writes to ${placeOf(data)}`;
  const [use] = EXCLUSIVE_USES.find(([, applies]) => templates.some(applies)) ?? [];
  if (use !== undefined) return use;
  if (view.hasSidecars(snapshot.service)) return "it has sidecars";
  if (!isHealthy || record.nodeId === undefined) return "its task is not healthy";
  const isServer =
    ingress.length > 0 || template.ports.some(({ protocol }) => protocol === "tcp") || status?.isListening === true;
  if (isServer) return stopFirstReason(oldTask.template ?? template);
  const [port] = status?.listeningPorts ?? [];
  return port === undefined
    ? "it listens on no routed, published or exposed port"
    : `its port ${port} is not routed, published or exposed`;
}

function usesDevices({ container: { runtime, mounts }, resources }: TaskTemplate): boolean {
  const { privileged, devices = [], deviceRequests = [] } = runtime;
  return (
    privileged === true ||
    devices.length + deviceRequests.length + Object.keys(resources.reservations.generic).length > 0 ||
    mounts.some((mount) => mount.kind === "bind" && `${plainPath(mount.source)}/`.startsWith("/dev/"))
  );
}
