// Describes a stack's deployments in words, for the command line and the dashboard. Pure.

import type { DeployedServiceView, DeploymentView } from "#contract/services/stacks.ts";

export function describeOutcome({ outcome, failedServices }: DeploymentView): string {
  if (outcome === "running") return "in progress";
  return outcome === "failed" && failedServices.length > 0 ? `failed: ${failedServices.join(", ")}` : outcome;
}

export function describeAuthor({ by, person }: Pick<DeploymentView, "by" | "person">): string {
  return by === "socket" ? (person ?? "local user") : (by ?? "");
}

/** Returns an empty text for an ordinary deployment. */
export function describeRollback({ isRollback, returnsTo }: DeploymentView): string {
  if (!isRollback) return "";
  return returnsTo === undefined ? "rollback" : `rollback to ${returnsTo}`;
}

export function describeVersions({ change, version, fromVersion, returnedTo }: DeployedServiceView): string {
  const versions = {
    added: "added",
    updated: `v${fromVersion} → v${version}`,
    repeated: `v${version} again`,
    unchanged: `v${version}`,
  }[change];
  return returnedTo === undefined ? versions : `${versions} (back to v${returnedTo})`;
}
