// Describes the state of a pair for users: whether it is protected, and otherwise why not and which command helps.
// A pair is protected while both members have the row and reach its witness, and the vote is free. Pure.

import type { NodeId } from "../model/ids.ts";
import type { PairRow } from "./row.ts";

/** Why a pair with an acting primary is not protected. */
type UnprotectedKind =
  | "standby_unreachable"
  | "standby_has_no_data"
  | "standby_too_old"
  | "standby_disk"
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
  | "replaced"
  | "behind"
  | "tie";

export type PairProblemKind = UnprotectedKind | WaitingKind;
/** `detail` is the text of the last error, if there is one. */
export type PairCause = { readonly kind: PairProblemKind; readonly detail?: string | undefined };

/** `command` is absent if the problem ends by itself, or if the remedy is not a command of davit. */
export type PairProblem = { readonly kind: PairProblemKind; readonly message: string; readonly command?: string };

export type PairStatus = {
  /** `single`: there is no standby. `standby`: it hears its primary. `waiting`: it knows no acting primary. */
  readonly role: "single" | "primary" | "standby" | "waiting";
  readonly self?: NodeId;
  readonly row?: PairRow;
  /** Each acknowledged change is on both disks. */
  readonly isPaired: boolean;
  /** Either member may fail now. Only the primary knows this; a standby always says false. */
  readonly isProtected: boolean;
  /** The third node that has the newest vote. */
  readonly witness?: NodeId;
  readonly problem?: PairProblem;
  /** The nodes that the standby could not drive after a takeover, for example because of a firewall. */
  readonly unreachedByStandby: readonly NodeId[];
};

type Names = { readonly other: string; readonly witness: string };

const TAKEOVER = "sudo davit takeover";
const MAY_LOSE = "take over on this machine, which loses the newer changes";

const PROBLEMS: Readonly<Record<PairProblemKind, (names: Names) => readonly [message: string, command?: string]>> = {
  standby_unreachable: ({ other }) => [
    `the standby ${other} does not answer. Start it, or remove it if it is gone for good`,
    `davit standby rm ${other}`,
  ],
  standby_has_no_data: ({ other }) => [
    `the coordinator on ${other} is no longer a member of this pair`,
    `davit standby add ${other}`,
  ],
  standby_too_old: ({ other }) => [`the standby ${other} runs an older davit than the primary`, "davit upgrade"],
  standby_disk: ({ other }) => [
    `the standby ${other} cannot write to its disk. Free some space there, or check the disk`,
  ],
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
    `${other} does not answer, and may have newer data. Start it. If it is gone for good, ${MAY_LOSE}`,
    TAKEOVER,
  ],
  vote_on_primary: ({ other }) => [
    `${other} does not answer, and there is no witness. Start it. If it is off, take over on this machine`,
    TAKEOVER,
  ],
  vote_unreachable: ({ other, witness }) => [
    `neither ${other} nor the witness ${witness} answers. Start one of them. If ${other} is off, take over on this machine`,
    TAKEOVER,
  ],
  vote_refused: ({ other, witness }) => [
    `${other} does not answer, and the witness ${witness} refuses the vote, so ${other} may have continued alone. Start it. If it is gone for good, ${MAY_LOSE}`,
    TAKEOVER,
  ],
  replaced: ({ other }) => [
    `${other} has continued alone, and does not answer. Start it. If it is gone for good, ${MAY_LOSE}`,
    TAKEOVER,
  ],
  behind: ({ other }) => [
    `this member's data is older than that of its standby ${other}. If ${other} does not take over by itself, take over there`,
    TAKEOVER,
  ],
  tie: ({ other }) => [
    `both this member and ${other} were told to take over. Take over once more on the one whose data you want to keep`,
    TAKEOVER,
  ],
};

/** A primary, a standby and a witness. */
const MIN_NODES_FOR_WITNESS = 3;

/** Whether this problem is only that two machines cannot have a witness. For them it is the best state. */
export function isUnavoidable(problem: { readonly kind: string } | undefined, nodeCount: number): boolean {
  return problem?.kind === "no_witness" && nodeCount < MIN_NODES_FOR_WITNESS;
}

export function describeProblem({ kind, detail }: PairCause, names: Names): PairProblem {
  const [text, command] = PROBLEMS[kind](names);
  const message = detail === undefined ? text : `${text} (last error: ${detail})`;
  return { kind, message, ...(command === undefined ? {} : { command }) };
}
