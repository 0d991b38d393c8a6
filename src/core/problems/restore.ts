// Finds the problems that remain after the coordinator was restored from an older state: the items that are known to be
// missing, grouped by the command that brings them back, and a warning about the changes that davit cannot detect.
// `davit restore` prints the same texts. Pure.

import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { ADD_AGAIN_WARNING, addAgainCommand } from "../facts/volumes/add-again.ts";
import type { MissingItem, RestoreRecord } from "../model/cluster/restore.ts";
import { functionStackName } from "../model/functions/function.ts";
import type { Cluster, UserToken } from "../model/records.ts";
import { shortReference } from "../model/services/image.ts";
import type { UnreportedHost } from "../model/volumes/volume-pin.ts";
import { createProblem, subjectOf } from "./problem.ts";

/** Limits the names in a message, so that it stays readable in a cluster with many jobs. */
const MAX_LISTED_NAMES = 10;

export type MissingGroup = {
  /** What the coordinator lacks, such as "changes to the stack shop". It identifies the group. */
  readonly title: string;
  readonly stack?: string;
  readonly reason: string;
  readonly remedy: string;
};

export function restoreProblems(
  restore: Cluster["restore"],
  unreportedHosts: readonly UnreportedHost[],
  hostName: string,
  serviceIds: readonly string[],
  validTokens: readonly UserToken[],
): readonly ClusterProblem[] {
  if (restore === undefined) return [];
  const coordinator = { id: "coordinator", name: hostName };
  const items = restore.missing.filter(
    (item) => item.kind !== "service" || item.serviceId === undefined || serviceIds.includes(item.serviceId),
  );
  const missingNodeGroups = unreportedHosts
    .filter(({ hasJoinedAfterBackup, wasRemoved }) => (hasJoinedAfterBackup ?? wasRemoved) === true)
    .map(({ name, wasRemoved, ...address }): MissingGroup => ({
      title: `the node ${name}`,
      reason:
        wasRemoved === true
          ? "it was removed, and may have the newest data of a volume"
          : "it joined after the backup was made",
      remedy: `Run ${addAgainCommand({ name, ...address })}. ${ADD_AGAIN_WARNING}. If it is gone for good, run \`davit node confirm-dead ${name}\`.`,
    }));
  return [
    ...[...groupMissing(items), ...missingNodeGroups, ...replacedCoordinatorGroups(restore)].map(
      ({ title, reason, remedy, ...stack }) =>
        createProblem(
          subjectOf("coordinator", { ...coordinator, ...stack }),
          { kind: "coordinator_lacks_changes", severity: "warning", summary: `lacks ${title}`, reason, remedy },
          title.replaceAll(" ", "-"),
        ),
    ),
    createProblem(subjectOf("coordinator", coordinator), {
      kind: "coordinator_restored",
      severity: "warning",
      reason: describeUndetectableChanges(restore, validTokens),
      ...summaryAndRemedyOf(restore),
    }),
  ];
}

function summaryAndRemedyOf({ isTakeover, backupTime }: RestoreRecord): Pick<ClusterProblem, "summary" | "remedy"> {
  if (isTakeover === true)
    return {
      summary: "was told to take over",
      remedy:
        "Start the other coordinator's machine only while this one runs and can be reached. It then becomes the standby, and a further warning appears if it had worked alone. Then run `davit restore --dismiss`.",
    };
  return {
    summary: backupTime === undefined ? "was restored" : `was restored to its state of ${backupTime}`,
    remedy:
      "Repeat the changes that you made since, and deploy the stacks that you changed. `davit events --type coordinator.restored` shows what the restore found. Then run `davit restore --dismiss`.",
  };
}

function replacedCoordinatorGroups({ replacedCoordinator: name }: RestoreRecord): readonly MissingGroup[] {
  if (name === undefined) return [];
  return [
    {
      title: `the changes that ${name} accepted alone`,
      reason: `the coordinator on ${name} worked without this one, before or after \`davit takeover\`. Its database is kept there, in a folder replaced-… of its data directory`,
      remedy: `Repeat the changes that you sent to ${name} in that time. Then run \`davit restore --dismiss\`.`,
    },
  ];
}

/** Describes the changes made after the backup that cannot be detected from the nodes. */
export function describeUndetectableChanges(restore: RestoreRecord, validTokens: readonly UserToken[]): string {
  const { atMs, isTakeover, uncheckedServices, uncheckedNodes } = restore;
  const tokenNotes = describeTokensToCheck(validTokens, atMs);
  if (isTakeover === true)
    return [
      "if the other coordinator had been working alone, this one lacks the changes of that time",
      ...tokenNotes,
    ].join(". ");
  return [
    "davit cannot know of later changes to tokens, grants, limits, certificates, registry logins, notifications and the settings of nodes, nor of secrets and pushed images that no node has",
    ...tokenNotes,
    ...(uncheckedServices.length === 0
      ? []
      : [
          `These have no running task, so their version and schedule may be outdated: ${formatNameList(uncheckedServices)}`,
        ]),
    ...(uncheckedNodes.length === 0
      ? []
      : [`These nodes did not list their images: ${formatNameList(uncheckedNodes)}`]),
  ].join(". ");
}

/** Names all of them, because the one that is left out could be the stolen one. */
export function describeTokensToCheck(validTokens: readonly UserToken[], restoredAtMs = Infinity): readonly string[] {
  const names = validTokens
    .filter(({ createdAtMs }) => createdAtMs <= restoredAtMs)
    .map(({ name }) => name)
    .sort();
  if (names.length === 0) return [];
  return [
    `These tokens are valid, even if you have revoked them since: ${names.join(", ")}. Revoke those again with \`davit token revoke NAME\``,
  ];
}

function formatNameList(names: readonly string[]): string {
  const rest = names.length - MAX_LISTED_NAMES;
  return `${names.slice(0, MAX_LISTED_NAMES).join(", ")}${rest > 0 ? ` and ${rest} more` : ""}`;
}

export function groupMissing(items: readonly MissingItem[]): readonly MissingGroup[] {
  return [...Map.groupBy(items, titleOf)].flatMap(([title, group]) => {
    const [first] = group;
    if (first === undefined) return [];
    const stack = first.stack === undefined ? {} : { stack: first.stack };
    return { title, ...stack, reason: group.map(reasonOf).join("; "), remedy: remedyOf(first) };
  });
}

function titleOf({ kind, name, stack }: MissingItem): string {
  if (stack === undefined) return kind === "service" ? `changes to the service ${name}` : `the newest ${kind} ${name}`;
  return kind === "image" ? `the newest image ${name} of the stack ${stack}` : `changes to the stack ${stack}`;
}

function reasonOf(item: MissingItem): string {
  switch (item.kind) {
    case "service":
      return item.description;
    case "secret":
      return `the secret ${item.name} got a value after the backup was made`;
    case "image":
      return `${shortReference(item.reference)} was pushed after the backup was made`;
  }
}

function remedyOf({ kind, name, stack }: MissingItem): string {
  if (kind === "image")
    return `Send it again: \`davit image push ${name}${stack === undefined ? "" : ` --stack ${stack}`}\`, or repeat the deployment that built it. Until then, jobs and services without a running task may start with an older image.`;
  return kind === "secret" && stack === undefined
    ? `Set it again: \`davit secret create --replace ${name}\`. Until then, stacks that use it cannot be deployed.`
    : deployAgainRemedy(stack);
}

/** Names no command for a function: davit does not know its flags, and a deployment without them drops its settings. */
export function deployAgainRemedy(stack: string | undefined): string {
  if (stack === undefined) return "Deploy it again.";
  return stack.startsWith(functionStackName(""))
    ? "Deploy the function again, with the same file and flags as last time."
    : `Deploy the stack again: \`davit deploy --name ${stack}\`, in the folder of its Compose file.`;
}
