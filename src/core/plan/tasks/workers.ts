// Decides whether a new task is a worker, which does not wait for the ports that its image exposes. Workers and
// migrations often have the image of a server. What earlier tasks did counts more than what the specification suggests.
// Pure.

import { awaitsOnlyImagePorts } from "../../assignments/readiness-ports.ts";
import { deepEqual } from "../../base/canonical.ts";
import { supports } from "../../model/features.ts";
import type { Task } from "../../model/records.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { ClusterView } from "../view/cluster-view.ts";
import type { EvaluatedTask, ServiceSnapshot } from "../view/service-snapshot.ts";

/** Such as `--bind`, `--port`, `0.0.0.0`, `-b :8000` or `runserver`. */
const SERVER_ARGUMENT = /--(bind|listen|port|http)\b|0\.0\.0\.0|[\s=\]]:\d|\b(run)?server?\b|gunicorn|uwsgi|php-fpm/;
/** These proxies find their servers by labels. */
const PROXY_LABEL = /^(traefik|caddy)/;

/** `spec` is that of the new task. */
export function workerField(view: ClusterView, snapshot: ServiceSnapshot, spec: ServiceSpec): Pick<Task, "isWorker"> {
  return awaitsOnlyImagePorts(spec) && isWorker(view, snapshot, spec) ? { isWorker: true } : {};
}

function isWorker(view: ClusterView, snapshot: ServiceSnapshot, spec: ServiceSpec): boolean {
  const { tasks } = snapshot;
  const uses = view.usesOf(spec.name);
  if (uses.has("service_healthy") || tasks.some((task) => task.isActive && hasListened(task))) return false;
  if (uses.has("service_completed_successfully")) return true;
  if (followsFailure(snapshot)) return false;
  if (tasks.some((task) => runsWithoutListening(view, snapshot, task, spec))) return true;
  // A task that is no worker and still starting may be about to listen.
  if (tasks.some((task) => hasListened(task) || (task.isActive && !task.isHealthy && !task.record.isWorker)))
    return false;
  return uses.size === 0 && commandOf(spec).length > 0 && !looksLikeServer(spec);
}

/** A correction may crash just as early, which only the full wait shows to its deployment. A rollback is urgent. */
function followsFailure({ service, tasks }: ServiceSnapshot): boolean {
  const healthyVersion = Math.max(
    0,
    ...tasks.filter(({ isHealthy }) => isHealthy).map(({ record }) => record.specVersion),
  );
  return !service.isRollback && tasks.some(({ hasFailed, record }) => hasFailed && record.specVersion > healthyVersion);
}

/** Agents report `ports` for a task with routed or published ports, and `isListening` for others. */
function hasListened({ status }: EvaluatedTask): boolean {
  return status?.isListening === true || (status?.ports?.open.length ?? 0) > 0;
}

/** Whether the task is healthy with the same command, and its agent would have reported a listener. */
function runsWithoutListening(
  view: ClusterView,
  { versionOf }: ServiceSnapshot,
  { isActive, isHealthy, record }: EvaluatedTask,
  spec: ServiceSpec,
): boolean {
  if (!isActive || !isHealthy || record.nodeId === undefined) return false;
  const earlier = versionOf(record.specVersion)?.spec;
  return (
    earlier !== undefined &&
    awaitsOnlyImagePorts(earlier) &&
    deepEqual(commandOf(earlier), commandOf(spec)) &&
    supports(view.nodeStatus(record.nodeId), "listeningReports")
  );
}

function commandOf({ template: { container } }: ServiceSpec): readonly string[] {
  return [...(container.entrypoint ?? []), ...(container.command ?? [])];
}

/** A command such as `postgres -c …` or `--appendonly yes` only passes options to the image's own program. */
function looksLikeServer(spec: ServiceSpec): boolean {
  const { image, labels } = spec.template.container;
  const command = commandOf(spec);
  const [program = ""] = command;
  const imageName = lastPart(image).replace(/[:@].*/, "");
  return (
    program.startsWith("-") ||
    lastPart(program).startsWith(imageName) ||
    SERVER_ARGUMENT.test(command.join(" ")) ||
    Object.keys({ ...spec.labels, ...labels }).some((name) => PROXY_LABEL.test(name))
  );
}

function lastPart(path: string): string {
  return path.slice(path.lastIndexOf("/") + 1);
}
