// Renders the notices at the top of a page: problems with their remedies, and rollouts with their progress.

import type { VNode } from "preact";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { RolloutView } from "#contract/services/rollouts.ts";
import type { FailureCause, ServiceView } from "#contract/services/services.ts";
import { type Cluster, problemsOf } from "../../model/cluster.ts";
import { isPaused, problemTone, taskStatus } from "../../model/status.ts";
import { mayChange } from "../data/live.ts";
import { callApi } from "../data/socket.ts";
import { Bar, href, Link, useShowMore, RelativeTime } from "./components.tsx";
import { DialogActionButton } from "./dialog.tsx";
import { RemedyText } from "./remedy.tsx";
import { changeCommand, changeEnvironment, changeImage, loadServicePlan, undoUpdate } from "./service-changes.tsx";
import { TaskLinks } from "./task-links.tsx";

const INITIAL_NOTICE_COUNT = 8;
const OUTPUT_LINES = 4;

type Remedy = "image" | "command" | "environment" | "rollback" | "placement" | "nodes";

/** The remedies for failures of the program in the container. */
const PROGRAM_REMEDIES: readonly Remedy[] = ["environment", "image", "command", "rollback"];
/** The buttons that the page offers for each cause. */
const REMEDIES: Readonly<Record<FailureCause, readonly Remedy[]>> = {
  node_lost: ["nodes"],
  engine_down: ["nodes"],
  placement: ["placement", "rollback"],
  image: ["image", "rollback"],
  not_listening: PROGRAM_REMEDIES,
  container_start: PROGRAM_REMEDIES,
  health_check: PROGRAM_REMEDIES,
  exit: PROGRAM_REMEDIES,
  dependency: [],
  update_paused: [],
  ended: [],
  replacement_blocked: ["nodes"],
  slow_start: PROGRAM_REMEDIES,
  disk_full: [],
};

/** The kinds of objects that have a page. Problems about other kinds of objects appear only on the overview. */
const KINDS_WITH_PAGE = ["node", "service", "job", "volume", "certificate"] as const;
/** The page that shows a problem's subject (the affected object). The name is the kind's plural, such as "nodes". */
type Page = `${(typeof KINDS_WITH_PAGE)[number]}s`;

type NoticesProps = { readonly cluster: Cluster; readonly page?: Page; readonly name?: string };

/** The problems of the cluster's backups have the coordinator as their subject. */
const BACKUP_KINDS: readonly ClusterProblem["kind"][] = [
  "backup_failed",
  "backup_overdue",
  "backup_degraded",
  "data_without_backup",
];

/** Shows all notices, or only those for the given page and name. A drained node has those of services without a node. */
export function Notices({ cluster, page, name }: NoticesProps): VNode {
  const matches = (noticePage: string, noticeName: string): boolean =>
    (page ?? noticePage) === noticePage && (name ?? noticeName) === noticeName;
  const isDrained =
    page === "nodes" && [...cluster.nodes.values()].some((node) => node.name === name && node.availability === "drain");
  const problems = problemsOf(cluster).filter(
    (problem) =>
      matches(`${problem.subject.kind}s`, problem.subject.name) ||
      (page === "volumes" && name === undefined && BACKUP_KINDS.includes(problem.kind)) ||
      (isDrained && "cause" in problem && problem.cause === "placement"),
  );
  const rollouts = [...cluster.rollouts.values()].filter(
    (item) => item.isUnderWay && matches("services", item.service),
  );
  const [visibleNotices, showMoreButton] = useShowMore(
    [
      ...problems.map((problem) => <ProblemNotice key={problem.id} cluster={cluster} problem={problem} />),
      ...rollouts.map((rollout) => <RolloutNotice key={rollout.serviceId} cluster={cluster} rollout={rollout} />),
    ],
    INITIAL_NOTICE_COUNT,
  );
  return (
    <>
      <div class="notices">{visibleNotices}</div>
      {showMoreButton}
    </>
  );
}

function ProblemNotice({ cluster, problem }: { readonly cluster: Cluster; readonly problem: ClusterProblem }): VNode {
  const { kind, subject, summary, causedByNode } = problem;
  const { name } = subject;
  const hasCause = kind === "service_degraded" || kind === "job_blocked";
  const task = hasCause ? cluster.tasks.get(problem.taskId ?? "") : undefined;
  const remedies = hasCause ? REMEDIES[problem.cause] : [];
  // Prefer the task's `reason` to the problem's. The task's text still describes the last failure while the next
  // attempt is starting.
  const isCrashLoop = kind === "service_degraded" && problem.isCrashLoop === true;
  const reason = (!isCrashLoop && task?.reason) || problem.reason;
  const output = task?.lastOutput ?? (isCrashLoop ? task?.lastFailure?.lastOutput : undefined);
  const logsHref = endedTaskLogsHref(problem);
  const service = task && cluster.services.get(task.serviceId);
  return (
    <article class={`notice ${problemTone(problem)}`} aria-label={`Problem of ${name}`}>
      <p class="title">
        <SubjectName subject={subject} /> {summary}
      </p>
      {reason !== "" && (
        <p>
          <b>Why:</b> {reason}
        </p>
      )}
      {causedByNode && (
        <p>
          <b>Caused by:</b> node <Link page="nodes" name={causedByNode.name} />
        </p>
      )}
      {output && <pre>{output.trimEnd().split("\n").slice(-OUTPUT_LINES).join("\n")}</pre>}
      <p>
        <b>What to do:</b> <RemedyText remedy={problem.remedy} />
      </p>
      {logsHref && (
        <div class="row">
          <a class="button" href={logsHref}>
            Logs
          </a>
        </div>
      )}
      {service && (
        <div class="row">
          <TaskLinks task={task} />
          {remedies.map((remedy) => (
            <RemedyButton remedy={remedy} service={service} />
          ))}
        </div>
      )}
    </article>
  );
}

/** Returns the address of the logs for a problem whose task has ended. */
function endedTaskLogsHref(problem: ClusterProblem): string | undefined {
  if (problem.kind === "job_failed") return href("jobs", problem.subject.name, String(problem.run));
  return problem.kind === "service_rolled_back" && problem.taskId ? href("tasks", problem.taskId, "logs") : undefined;
}

function SubjectName({ subject: { kind, name } }: Pick<ClusterProblem, "subject">): VNode {
  if (kind === "channel") return <a href={href("notifications")}>Channel {name}</a>;
  const kindWithPage = KINDS_WITH_PAGE.find((candidate) => candidate === kind);
  if (kindWithPage !== undefined) return <Link page={`${kindWithPage}s`} name={name} />;
  return <>{`${kind.charAt(0).toUpperCase()}${kind.slice(1)} ${name}`}</>;
}

function RemedyButton({ remedy, service }: { readonly remedy: Remedy; readonly service: ServiceView }): VNode | null {
  if (remedy === "nodes")
    return (
      <a class="button" href={href("nodes")}>
        See the nodes
      </a>
    );
  if (remedy === "placement")
    return location.hash === href("services", service.name, "placement") ? null : (
      <a class="button" href={href("services", service.name, "placement")}>
        See what each node lacks
      </a>
    );
  const change = { image: changeImage, command: changeCommand, environment: changeEnvironment, rollback: undoUpdate }[
    remedy
  ](service);
  return change !== undefined && mayChange(service) ? <DialogActionButton action={change} /> : null;
}

/**
 * Returns the rollout's progress: `done` is the number of updated replicas, and `of` is the total. If the coordinator
 * has not reported any progress yet, the healthy new tasks are counted instead.
 */
function progressOf({ services, tasksByService }: Cluster, rollout: RolloutView): RolloutView["progress"] {
  const { serviceId, progress, fromVersion, toVersion } = rollout;
  if (progress !== undefined || fromVersion === toVersion || rollout.phase === "trial") return progress;
  const healthyNewTasks = (tasksByService.get(serviceId) ?? []).filter(
    (task) => task.specVersion === toVersion && taskStatus(task)[0] === "good",
  );
  return { done: healthyNewTasks.length, of: services.get(serviceId)?.desired ?? 0 };
}

function RolloutNotice({ cluster, rollout }: { readonly cluster: Cluster; readonly rollout: RolloutView }): VNode {
  const { service, strategy, fromVersion, toVersion, message, promotesAt, keptUntil } = rollout;
  const progress = progressOf(cluster, rollout);
  const kind = strategy === "rollback" ? strategy : `${strategy} update`;
  return (
    <article class={`notice ${isPaused(rollout) ? "warn" : "busy"}`} aria-label={`Update of ${service}`}>
      <p class="title">
        <Link page="services" name={service} />:{" "}
        {fromVersion === toVersion ? "restart" : `${kind} from version ${fromVersion} to ${toVersion}`}
        {isPaused(rollout) && ", paused"}
      </p>
      {progress && (
        <p class="row">
          <Bar fraction={progress.done / progress.of} />
          {progress.done} of {progress.of} done
        </p>
      )}
      <p>{message}</p>
      {promotesAt && (
        <p>
          It goes on by itself <RelativeTime at={promotesAt} />.
        </p>
      )}
      {keptUntil && (
        <p>
          The old tasks stop <RelativeTime at={keptUntil} />.
        </p>
      )}
      {mayChange(rollout) && <RolloutButtons rollout={rollout} />}
    </article>
  );
}

/**
 * Renders the actions for a rollout. The state "switched" means that a blue-green update has moved all traffic to the
 * new tasks.
 */
function RolloutButtons({ rollout }: { readonly rollout: RolloutView }): VNode {
  const { service: subject, serviceId: ref, state, strategy, fromVersion, toVersion } = rollout;
  const button = (action: "pause" | "resume" | "promote" | "abort", buttonLabel: string, effectText: string): VNode => (
    <DialogActionButton
      isPrimary={action === "promote"}
      action={{
        buttonLabel,
        subject,
        effectText,
        loadPlan: () => loadServicePlan(ref),
        run: (_field, { index }) => callApi(`POST /v1/rollouts/{ref}/${action}`, { ref }, index),
      }}
    />
  );
  return (
    <div class="row">
      {(rollout.waitsForPromotion || rollout.promotesAt !== undefined) &&
        button("promote", "Promote", "The current version takes over from the old tasks.")}
      {state === "switched" &&
        button("promote", "Promote", "The old tasks stop now. A rollback then has to start new ones.")}
      {isPaused(rollout)
        ? button("resume", "Resume", "The update goes on, and ignores its failures so far.")
        : button("pause", "Pause", "Task updates in progress finish, and no new ones start.")}
      {strategy !== "rollback" &&
        fromVersion !== toVersion &&
        button("abort", "Roll back", "davit cancels the update and returns to the version that ran before it.")}
    </div>
  );
}
