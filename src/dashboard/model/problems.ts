// What is wrong in the cluster, why, and what to do. The reasons are the coordinator's own words. Pure.

import type { CertificateView } from "../../contract/ingress.ts";
import type { JobView } from "../../contract/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { ServiceView } from "../../contract/services.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { VolumeView } from "../../contract/volumes.ts";
import { byName, type Cluster } from "./cluster.ts";
import { nodeStatus } from "./status.ts";

/** What the page offers next to a problem of a service. */
export type Remedy = "image" | "command" | "environment" | "rollback" | "placement" | "nodes";

export type Problem = {
  readonly tone: "bad" | "warn";
  /** The page that shows the subject. */
  readonly page: "services" | "nodes" | "jobs" | "volumes" | "certificates";
  readonly name: string;
  /** Follows the name. */
  readonly what: string;
  readonly why: readonly string[];
  readonly advice: string;
  readonly remedies?: readonly Remedy[];
  /** One of the tasks that have it. */
  readonly task?: TaskView;
};

const LOW_DISK_FRACTION = 0.05;
const EXPIRES_SOON_MS = 14 * 86_400_000;

/** The worst first, and nodes before the services that fail because of them. */
export function problemsOf(cluster: Cluster, nowMs: number): readonly Problem[] {
  return [
    ...byName(cluster.nodes.values()).map(ofNode),
    ...byName(cluster.services.values()).map((service) => ofService(cluster, service)),
    ...byName(cluster.jobs.values()).map((job) => ofJob(cluster, job)),
    ...byName(cluster.volumes.values()).map(ofVolume),
    ...byName(cluster.certificates.values()).map((certificate) => ofCertificate(certificate, nowMs)),
  ]
    .filter((problem) => problem !== undefined)
    .sort((a, b) => Number(b.tone === "bad") - Number(a.tone === "bad"));
}

function ofService(cluster: Cluster, { name, healthy, desired, problem }: ServiceView): Problem | undefined {
  if (problem === undefined) return undefined;
  const task = cluster.tasks.get(problem.taskId ?? "");
  const label = missingLabel(problem.reason)?.join("=");
  const advice =
    label !== undefined
      ? `Give a node the label ${label} under Placement, or deploy the service without this constraint.`
      : `${problem.hint.replace(/^./, (first) => first.toUpperCase())}.`;
  const found = {
    page: "services",
    name,
    why: [task?.reason || problem.reason],
    advice,
    ...(task && { task, remedies: remediesFor(task) }),
  } as const;
  if (healthy === 0) return { ...found, tone: "bad", what: "does not run" };
  return {
    ...found,
    tone: "warn",
    what: healthy < desired ? `has only ${healthy} of ${desired} healthy tasks` : "has a problem",
  };
}

/** The label that a reason of the scheduler asks for. */
export function missingLabel(reason: string): readonly [name: string, value: string] | undefined {
  const [, name, value] = /lacks? label ([\w./-]+)=([\w./-]+)(?:$|;)/.exec(reason) ?? [];
  return name === undefined || value === undefined ? undefined : [name, value];
}

function remediesFor({ unseenSince, state, reason }: TaskView): readonly Remedy[] {
  if (unseenSince !== undefined) return ["nodes"];
  if (state === "pending") return ["placement", "rollback"];
  return reason.startsWith("image ") ? ["image", "rollback"] : ["environment", "image", "command", "rollback"];
}

function ofNode(node: NodeView): Problem | undefined {
  const { name, message, measured, presence } = node;
  const [tone, word] = nodeStatus(node);
  if (tone === "bad" || tone === "warn") {
    const what = presence === "ready" ? word : `is ${word}`;
    return { tone, page: "nodes", name, what, why: message === "" ? [] : [message], advice: adviceFor(node) };
  }
  if (measured === undefined || measured.diskFreeBytes >= measured.diskTotalBytes * LOW_DISK_FRACTION) return undefined;
  const why = [`less than ${LOW_DISK_FRACTION * 100} % are free`];
  return {
    tone: "warn",
    page: "nodes",
    name,
    what: "has a nearly full disk",
    why,
    advice: "Delete data on the host, or enlarge its disk.",
  };
}

function adviceFor({ name, presence, needsUpgrade, refusal }: NodeView): string {
  if (refusal !== undefined) return "Decide which coordinator to keep, and stop the other one.";
  if (needsUpgrade === true) return "Run davit upgrade.";
  if (presence === "ready") return `Remove the cause on the host. davit node check ${name} tests its network.`;
  if (presence === "confirmed dead")
    return `If it works again, activate it. Otherwise run davit node rm --force ${name}.`;
  return "Check that the host runs and answers SSH. If it is gone for good, confirm on its page that it is dead.";
}

function ofJob({ tasksOf }: Cluster, { id, name, lastRun, active }: JobView): Problem | undefined {
  // such a run may wait for ever, and never fail
  const stuck = tasksOf
    .get(id)
    ?.find(
      ({ desired, state, reason }) =>
        desired === "running" && (state === "pending" || state === "rejected") && reason !== "",
    );
  if (stuck !== undefined && active.length > 0) {
    const found = { task: stuck, why: [stuck.reason], remedies: remediesFor(stuck) };
    return {
      ...found,
      tone: "warn",
      page: "jobs",
      name,
      what: "cannot start a task",
      advice: "Correct the job, or give a node what it needs.",
    };
  }
  if (lastRun?.state !== "failed") return undefined;
  const advice = "Read the logs of the run, remove the cause, and run the job again.";
  return { tone: "warn", page: "jobs", name, what: `failed in run ${lastRun.number}`, why: [lastRun.message], advice };
}

function ofVolume({ name, backup, copy, transfer, removedNodes = [] }: VolumeView): Problem | undefined {
  const why = [
    ...removedNodes.map((node) => `its data is on ${node}, which was removed`),
    ...(backup?.failures ?? []).map(({ kind, message }) => `${kind}: ${message}`),
    ...(backup?.run?.isOverdue === true
      ? [`${backup.run.kind} is overdue: ${backup.run.message ?? "it has not ended"}`]
      : []),
    ...(copy?.message === undefined ? [] : [`second copy: ${copy.message}`]),
    ...(transfer?.message === undefined ? [] : [`transfer: ${transfer.message}`]),
  ];
  if (why.length === 0) return undefined;
  const advice = "Remove the cause. davit volume --help lists the commands to back up, restore and move data.";
  return { tone: "warn", page: "volumes", name, what: "has data at risk", why, advice };
}

function ofCertificate(
  { name, state, source, trouble, notAfter }: CertificateView,
  nowMs: number,
): Problem | undefined {
  const page = "certificates";
  if (trouble !== undefined && source !== "own") {
    const advice = "Check that the host name leads to the nodes and that port 80 is open. Then renew the certificate.";
    return {
      tone: state === "valid" ? "warn" : "bad",
      page,
      name,
      what: "gets no new certificate",
      why: [trouble],
      advice,
    };
  }
  const leftMs = notAfter === undefined ? Infinity : Date.parse(notAfter) - nowMs;
  if (source !== "own" || leftMs > EXPIRES_SOON_MS) return undefined;
  const [tone, what] = leftMs < 0 ? (["bad", "has expired"] as const) : (["warn", "expires soon"] as const);
  return {
    tone,
    page,
    name,
    what,
    why: [`its last day is ${notAfter?.slice(0, 10)}`],
    advice: "Replace it with davit certificate add.",
  };
}
