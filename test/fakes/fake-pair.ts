// Fakes what `davit standby` needs around the primary: its member of the pair, its machine, and the nodes' shells. The
// primary runs on the node n1. A new standby is paired at once, and protected if the cluster has a third node.

import type { StandbyOperationsInput } from "#coordinator/pair/hosts/operations.ts";
import { DavitError } from "#core/base/errors.ts";
import type { State } from "#core/model/world.ts";
import { recordForSolePrimary, type PairRecord } from "#core/pair/pair-record.ts";
import { describeProblem, type PairProblemKind, type PairStatus } from "#core/pair/status.ts";
import type { ExecResult } from "#ports/host-shell.ts";
import { silentLog } from "./silent-log.ts";

const SHA256 = "a".repeat(64);

export class FakePair {
  onLayers = (): void => undefined;
  row: PairRecord | undefined;
  /** Overrides the problem that follows from the number of nodes. */
  problem: PairProblemKind | undefined;
  role: PairStatus["role"] = "primary";
  unreachedByStandby: PairStatus["unreachedByStandby"] = [];
  refusingIds: readonly string[] = [];
  isService = true;
  primaryName = "n1";
  agentSha256 = SHA256;
  readonly options: Record<string, string> = {};
  /** The result of `davit standby-host` on a node. */
  hostResult: ExecResult = { exitCode: 0, stdout: '{"notes":[]}\n', stderr: "" };
  /** Runs while `davit standby-host` does. */
  duringHostCall = (): Promise<void> => Promise.resolve();
  /** The result of the script that says what runs on a member's machine. */
  inspect = (_node: string): ExecResult => ({ exitCode: 0, stdout: `${SHA256}\n0.3.0\n`, stderr: "" });
  /** The calls of `davit standby-host`. */
  readonly hostCalls: { readonly node: string; readonly verb: string; readonly request: unknown }[] = [];
  readonly #state: () => State;

  constructor(state: () => State) {
    this.#state = state;
  }

  get ports(): Omit<StandbyOperationsInput, "secretKey" | "clock" | "world" | "queue"> {
    return {
      member: this.#member(),
      machine: {
        runsAsSystemdService: () => this.isService,
        nodeId: () => [...this.#state().node.values()].find(({ name }) => name === this.primaryName)?.id,
        sshUserGroupId: () => undefined,
        memberSocket: "",
      },
      refusalReasonOf: (id) => (this.refusingIds.includes(id) ? "refuses this coordinator" : undefined),
      listen: () => Promise.resolve(),
      sendBlobs: async () => this.onLayers(),
      binaryFor: async () => ({ sha256: SHA256, path: "", compress: async () => new Uint8Array() }),
      shellFor: ({ name }) => ({
        target: name,
        exec: async ([program, , verb = ""], { stdin = "" } = {}) => {
          if (program === "sh") return this.inspect(name);
          if (program === "sha256sum") return { exitCode: 0, stdout: this.agentSha256, stderr: "" };
          this.hostCalls.push({ node: name, verb, request: JSON.parse(stdin as string) });
          await this.duringHostCall();
          return this.hostResult;
        },
      }),
      options: this.options,
      log: silentLog,
    };
  }

  #member(): StandbyOperationsInput["member"] {
    const findStandby = () => this.#state().node.get(this.row?.standby ?? "");
    const hasRow = (): boolean => this.row !== undefined;
    return {
      get hasStandby() {
        return hasRow();
      },
      get standbyNode() {
        return findStandby();
      },
      status: () => this.#status(),
      addStandby: async ({ primary, standby, witness }) => {
        this.row = { id: "pair", term: 1, primary, standby, votes: [], ...(witness && { preferredWitness: witness }) };
        return "{}";
      },
      removeStandby: async () => void (this.row = this.problem = undefined),
      checkSwitchover: () => {
        if (this.row === undefined) throw new DavitError("conflict", "cannot switch: there is no standby");
      },
      switchRoles: () => void (this.row = this.row && recordForSolePrimary(this.row, this.row.standby)),
    };
  }

  #status(): PairStatus {
    const { row: pairRecord, role } = this;
    if (pairRecord === undefined)
      return { role: "single", isPaired: false, isProtected: false, unreachedByStandby: [] };
    const { node: nodes } = this.#state();
    const witness =
      pairRecord.preferredWitness ??
      [...nodes.values()].find(({ id }) => id !== pairRecord.primary && id !== pairRecord.standby)?.id;
    const kind = this.problem ?? (witness === undefined ? "no_witness" : undefined);
    const [self, other] =
      role === "primary" ? [pairRecord.primary, pairRecord.standby] : [pairRecord.standby, pairRecord.primary];
    const names = { other: nodes.get(other)?.name ?? "", witness: (witness && nodes.get(witness)?.name) ?? "" };
    return {
      role,
      pairRecord,
      self,
      isPaired: this.problem === undefined || this.problem === "no_witness",
      isProtected: kind === undefined,
      ...(witness && { witness }),
      ...(kind && { problem: describeProblem({ kind }, names) }),
      unreachedByStandby: this.unreachedByStandby,
    };
  }
}
