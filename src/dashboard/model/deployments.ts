// Reconstructs the deployments of a stack from the versions of its services. Versions belong to the same deployment if
// they have the same creation time. `davit stack rollback` uses the same rule. Pure.

import type { RolloutDetailView, VersionHistoryView } from "#contract/services/rollouts.ts";

export type DeployedVersion = VersionHistoryView & { readonly service: string };
export type Deployment = Pick<VersionHistoryView, "createdAt" | "by" | "source"> & {
  readonly versions: readonly DeployedVersion[];
};

/** Returns the deployments, newest first. */
export function deploymentsOf(histories: readonly RolloutDetailView[]): readonly Deployment[] {
  const allVersions = histories.flatMap(({ service, versions }) => versions.map((entry) => ({ ...entry, service })));
  return [...Map.groupBy(allVersions, ({ createdAt }) => createdAt)]
    .map(([createdAt, versions]): Deployment => {
      const { by, source } = versions[0] ?? {};
      return { createdAt, versions, ...(by && { by }), ...(source && { source }) };
    })
    .sort((a, b) => Date.parse(b.createdAt) - Date.parse(a.createdAt));
}

/** Whether a rollback of the stack can undo this deployment. Assumes that the deployment is the newest one. */
export function canRollBack({ versions }: Deployment): boolean {
  return versions.some(({ isCurrent, comparedTo }) => isCurrent && comparedTo !== undefined);
}
