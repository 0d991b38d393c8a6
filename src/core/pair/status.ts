// Describes the state of a pair (a primary coordinator and its standby) for users: whether the pair survives the
// failure of either member ("protected"), and otherwise why not and which command helps. A pair is protected while:
// - both members have the pair record, which names the primary,
// - both members can reach the witness, a third node that breaks ties, and
// - neither member has claimed the witness's vote.
// Pure.

import type { NodeId } from "../base/ids.ts";
import type { PairRecord } from "./pair-record.ts";

/** Why a pair with an acting primary is not protected. */
type UnprotectedKind =
  | "standby_unreachable"
  | "standby_has_no_data"
  | "standby_too_old"
  | "standby_disk"
  | "installing"
  | "copying"
  | "no_witness"
  | "witness_unreachable"
  | "replacing_vote";

/** Why a member knows no acting primary. */
type WaitingKind =
  | "starting"
  | "own_disk"
  | "no_copy"
  | "not_paired"
  | "vote_on_primary"
  | "vote_unreachable"
  | "vote_refused"
  | "primary_unreachable"
  | "replaced"
  | "behind"
  | "tie";

export type PairProblemKind = UnprotectedKind | WaitingKind;
/** `detail` is the text of the last error, if there is one. */
export type PairProblemCause = { readonly kind: PairProblemKind; readonly detail?: string | undefined };

/** `command` is absent if the problem ends by itself, or if the remedy is not a command of davit. */
export type PairProblem = { readonly kind: PairProblemKind; readonly message: string; readonly command?: string };

export type PairStatus = {
  /** `single`: there is no standby. `standby`: this member gets heartbeats. `waiting`: it knows no acting primary. */
  readonly role: "single" | "primary" | "standby" | "waiting";
  readonly self?: NodeId;
  readonly pairRecord?: PairRecord;
  /** True if each acknowledged change is on the disks of both members. */
  readonly isPaired: boolean;
  /** True if the pair survives the failure of either member. Only the primary knows; a standby always says false. */
  readonly isProtected: boolean;
  /** The third node that has the newest vote. */
  readonly witness?: NodeId;
  readonly problem?: PairProblem;
  /** The nodes that the standby cannot reach, for example because of a firewall. */
  readonly unreachedByStandby: readonly NodeId[];
};

type NodeNames = { readonly other: string; readonly witness: string };

const START_COMMAND = "`sudo systemctl start davit`";
const TAKEOVER_COMMAND = "sudo davit takeover";
const LOSSY_TAKEOVER_ADVICE = "take over on this machine, which loses the newer changes";

const NO_LOGIN_ADVICE = "If it runs, it cannot log in to this machine, and `davit status` there says why";

const PROBLEMS: Readonly<Record<PairProblemKind, (names: NodeNames) => readonly [message: string, command?: string]>> =
  {
    standby_unreachable: ({ other }) => [`the standby ${other} does not answer`, `davit standby add ${other}`],
    standby_has_no_data: ({ other }) => [
      `the coordinator on ${other} is no longer a member of this pair`,
      `davit standby add ${other}`,
    ],
    standby_too_old: ({ other }) => [`the standby ${other} runs an older davit than the primary`, "davit upgrade"],
    standby_disk: ({ other }) => [
      `the standby ${other} cannot write to its disk. Free some space there, or check the disk`,
    ],
    installing: ({ other }) => [`the standby is being installed on ${other}`],
    copying: ({ other }) => [`the standby ${other} does not have all data yet`],
    no_witness: () => [
      "both members must reach a third node with a current agent, or the standby cannot take over by itself",
      "davit node add HOST",
    ],
    witness_unreachable: ({ witness }) => [`a member does not reach the witness ${witness}`],
    replacing_vote: () => ["the vote at the witness is being replaced"],
    starting: ({ other }) => [`this member is waiting for an answer from ${other}`],
    own_disk: () => ["this member cannot write to its disk. Free some space, or check the disk"],
    no_copy: () => ["this standby is waiting for its first copy of the data"],
    not_paired: ({ other }) => [
      `${other} does not answer, and may have newer data. Start it: run ${START_COMMAND} on ${other}. ${NO_LOGIN_ADVICE}. If it is gone for good, ${LOSSY_TAKEOVER_ADVICE}`,
      TAKEOVER_COMMAND,
    ],
    vote_on_primary: ({ other }) => [
      `${other} does not answer, and there is no witness. Start it: run ${START_COMMAND} on ${other}. If it is off, take over on this machine`,
      TAKEOVER_COMMAND,
    ],
    vote_unreachable: ({ other, witness }) => [
      `neither ${other} nor the witness ${witness} answers. Start one of them. If ${other} is off, take over on this machine`,
      TAKEOVER_COMMAND,
    ],
    vote_refused: ({ other, witness }) => [
      `${other} does not answer, and the witness ${witness} refuses the vote, so ${other} may have continued alone. Start it: run ${START_COMMAND} on ${other}. ${NO_LOGIN_ADVICE}. If it is gone for good, ${LOSSY_TAKEOVER_ADVICE}`,
      TAKEOVER_COMMAND,
    ],
    primary_unreachable: ({ other, witness }) => [
      `${other} works as the primary and is connected to ${witness}, but this machine does not reach it. Repair the connection between the two. Until then, send commands to ${other}. If this machine was removed with \`davit standby rm\`, run \`systemctl disable --now davit\` here`,
    ],
    replaced: ({ other }) => [
      `${other} has continued alone, and does not answer. Start it: run ${START_COMMAND} on ${other}. ${NO_LOGIN_ADVICE}. If it is gone for good, ${LOSSY_TAKEOVER_ADVICE}`,
      TAKEOVER_COMMAND,
    ],
    behind: ({ other }) => [
      `this member's data is older than that of its standby ${other}. If ${other} does not take over by itself, take over there`,
      TAKEOVER_COMMAND,
    ],
    tie: ({ other }) => [
      `both this member and ${other} were told to take over. Take over once more on the one whose data you want to keep`,
      TAKEOVER_COMMAND,
    ],
  };

/** A primary, a standby and a witness. */
const MIN_NODES_FOR_WITNESS = 3;

/** Whether the problem is a missing witness in a cluster that is too small to have one. */
export function lacksNodesForWitness(problem: { readonly kind: string } | undefined, nodeCount: number): boolean {
  return problem?.kind === "no_witness" && nodeCount < MIN_NODES_FOR_WITNESS;
}

export function describeProblem({ kind, detail }: PairProblemCause, names: NodeNames): PairProblem {
  const [text, command] = PROBLEMS[kind](names);
  const message = detail === undefined ? text : `${text} (last error: ${detail})`;
  return { kind, message, ...(command === undefined ? {} : { command }) };
}

const ENDS_WHEN_OTHER_STARTS: ReadonlySet<string> = new Set<PairProblemKind>([
  "not_paired",
  "vote_on_primary",
  "vote_unreachable",
  "vote_refused",
  "replaced",
]);

/** Says what to run on which member. A takeover can lose changes, so starting the other member comes first. */
export function waitingHint(
  { kind, command }: { readonly kind: string; readonly command?: string | undefined },
  self: string,
  other: string,
): string | undefined {
  if (kind === "forwarding")
    return `try again. If ${other} has a new address or SSH port, run \`davit node update ${other} --address HOST:PORT\``;
  if (command === undefined) return undefined;
  if (!ENDS_WHEN_OTHER_STARTS.has(kind)) return `on ${kind === "behind" ? other : self}: \`${command}\``;
  return `on ${other}: ${START_COMMAND}. Only if ${other} cannot be started, on ${self}: \`${command}\``;
}
