// Finds the danger that a stale checkout undoes what somebody has deployed from a newer commit.

import { describeAuthor } from "#client/deployments.ts";
import type { VersionSource } from "#contract/services/service-spec.ts";
import type { DeploymentView } from "#contract/services/stacks.ts";
import { type Danger, ignoreNotFound } from "#core/base/errors.ts";
import { formatUtcMinute } from "#core/base/format-time.ts";
import type { CliContext } from "../../base/context.ts";
import { runGit } from "../load/git-source.ts";

const SHORT_COMMIT_CHARS = 7;

export async function findOlderCommitDangers(
  context: CliContext,
  stack: string,
  folder: string,
  local: VersionSource | undefined,
): Promise<readonly Danger[]> {
  if (local === undefined) return [];
  const client = await context.client();
  const history = await client("GET /v1/stacks/{name}/deployments", { name: stack }).catch(ignoreNotFound);
  const deployment = runningDeployment(history ?? []);
  const running = deployment?.source;
  if (deployment === undefined || running === undefined || running.commit === local.commit) return [];
  const isAncestor = (older: VersionSource, newer: VersionSource): Promise<boolean> =>
    runGit(context, folder, "merge-base", "--is-ancestor", older.commit, newer.commit).then(
      () => true,
      () => false,
    );
  // The clock of a commit's author may be wrong, so the history counts first.
  const isOlder =
    (await isAncestor(local, running)) || (isNewerOnBranch(running, local) && !(await isAncestor(running, local)));
  if (!isOlder) return [];
  const [ours, theirs] = [local, running].map(({ commit }) => commit.slice(0, SHORT_COMMIT_CHARS));
  const when = formatUtcMinute(Date.parse(deployment.createdAt));
  const message = `this checkout is at commit ${ours}, and would undo the newer commit ${theirs}, which ${describeAuthor(deployment)} deployed to ${stack} at ${when}`;
  return [
    {
      kind: "older_commit",
      subject: stack,
      message,
      hint: "run `git pull` first. To undo a deployment, use `davit rollback`",
    },
  ];
}

/** `history` has the newest first. An earlier commit is the usual answer to a failed deployment, so that does not count. */
function runningDeployment(history: readonly DeploymentView[]): DeploymentView | undefined {
  const newest = history.find(
    ({ source, outcome, isRollback }) => isRollback || (source !== undefined && outcome !== "failed"),
  );
  if (newest?.isRollback !== true) return newest;
  return runningDeployment(history.filter(({ number }) => number <= (newest.returnsTo ?? 0)));
}

function isNewerOnBranch({ branch: first }: VersionSource, { branch: second }: VersionSource): boolean {
  return first !== undefined && first.name === second?.name && first.committedAtMs > second.committedAtMs;
}
