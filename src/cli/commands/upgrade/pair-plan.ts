// Plans the upgrade of a pair (a primary coordinator and its standby, the two "members"), and finds its problems before
// anything is changed. The "own" member is the coordinator on the machine that the command reaches. Pure.

import type { MemberView, StandbyView } from "#contract/cluster/standby.ts";
import type { ErrorDetail } from "#core/base/errors.ts";
import type { CoordinatorStep } from "./plan.ts";

/** The action for the other member. `skip`: its agent does not answer. */
export type OtherMemberStep = "none" | "replace" | "skip";

export type Pair = { readonly own: MemberView; readonly other: MemberView; readonly otherStep: OtherMemberStep };

/** Returns undefined unless `ownNodeId` is one of the members. `hashFor` returns the new binary's hash for a node. */
export function planPair(
  members: readonly MemberView[],
  ownNodeId: string,
  hashFor: (nodeId: string) => string | undefined,
): Pair | undefined {
  const own = members.find(({ nodeId }) => nodeId === ownNodeId);
  const other = members.find(({ nodeId }) => nodeId !== ownNodeId);
  if (own === undefined || other === undefined) return undefined;
  if (other.installation === undefined) return { own, other, otherStep: "skip" };
  return { own, other, otherStep: other.installation.sha256 === hashFor(other.nodeId) ? "none" : "replace" };
}

/**
 * Whether the primary could hand its role to the standby now. Such a planned switch needs no witness (the third node
 * that breaks ties after a failure).
 */
export function canSwitch({ state, problem }: StandbyView): boolean {
  return state === "protected" || (state === "unprotected" && problem?.kind === "no_witness");
}

/** Whether the upgrade restarts the present primary, so that the standby must take over. */
export function needsSwitch({ own, otherStep }: Pair, ownStep: CoordinatorStep): boolean {
  return own.role === "primary" ? ownStep !== "none" : otherStep === "replace";
}

/** Returns why the other member cannot get the version `version`, if that stops the upgrade. */
export function findOtherMemberProblem(
  { own, other, otherStep }: Pair,
  ownStep: CoordinatorStep,
  version: string,
): ErrorDetail | undefined {
  const { installation, node, role } = other;
  const where = `the ${role} on ${node}`;
  if (installation === undefined) {
    // The primary already runs the new version, so the nodes can be upgraded without the standby.
    if (own.role === "primary" && ownStep === "none") return undefined;
    const removal = role === "standby" ? `. If it is gone for good, run \`davit standby rm ${node}\`` : "";
    return { where, message: "its agent does not answer", hint: `see \`davit node ls\`${removal}` };
  }
  if (otherStep === "none") return undefined;
  if (/^\d/.test(installation.version) && Bun.semver.order(installation.version, version) > 0)
    return {
      where,
      message: `it runs davit ${installation.version}, which is newer than ${version}`,
      hint: "run the command with the newest davit",
    };
  if (!installation.isPackaged) return undefined;
  return {
    where,
    message: "it belongs to the Debian package davit, and does not run this build",
    hint: `install the package of the new version on ${node} with apt, and see that davit.service runs. Then run \`davit upgrade\` again`,
  };
}
