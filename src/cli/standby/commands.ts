// Defines the `davit standby` commands, which manage the second coordinator that takes over when the first one fails.

import { buildCommand } from "@stricli/core";
import type { JoinProgress } from "../../contract/nodes.ts";
import type { StandbyView } from "../../contract/standby.ts";
import { DavitError } from "../../core/model/errors.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printJson, printResult } from "../context.ts";
import { EXIT } from "../exit-codes.ts";
import { waitForChange } from "../poll.ts";
import { nodeNames, oneRef } from "../refs.ts";
import { renderTable } from "../render/table.ts";

/** How long a command waits while nothing is being copied. A pair that has not formed by then needs a person. */
const SETTLE_TIMEOUT_MS = 60_000;

const standbyAdd = buildCommand<{ readonly witness?: string }, [string], CliContext>({
  docs: {
    brief: "install a standby coordinator on a node, and wait until it has all data",
    fullDescription:
      "Installs davit.service on the node, with the primary's options, copies the state and the pushed images, and waits until the cluster is protected. The node gets all keys of the cluster, so root there controls the cluster. The primary must run as a service (davit install) on a machine that is a node. Run it again to repair the standby, to copy changed options, or to choose another witness.",
  },
  parameters: {
    positional: oneRef("NODE", "name, ID or start of the ID", nodeNames),
    flags: {
      witness: {
        kind: "parsed",
        parse: String,
        optional: true,
        brief: "the third node, which breaks ties (default: davit chooses one)",
        placeholder: "NODE",
        proposeCompletions: nodeNames,
      },
    },
  },
  async func({ witness }, node) {
    const client = await this.client();
    const request = { node, ...(witness === undefined ? {} : { witness }) };
    const { name } = await client.addStandby(request, progressPrinter(this, node));
    const witnessName = witness && (await client("GET /v1/nodes/{ref}", { ref: witness })).name;
    const hasRoles = (view: StandbyView): boolean =>
      view.standby === name && (witnessName === undefined || view.witness === witnessName);
    await waitForPair(this, "the copy", hasRoles);
  },
});

const standbyLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: {
    brief: "show the roles, and whether the cluster is protected or why not",
    fullDescription:
      "Shows the primary, the standby and the witness. It also works while there is no primary, if you run it on the machine of a member or with DAVIT_HOST=ssh://…. It then names the command that ends the wait, and exits with a code other than 0.",
  },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const view = await (await this.client())("GET /v1/standby");
    if (json) printJson(this, view);
    else printResult(this, renderStandby(view));
    if (view.state === "waiting") this.process.exitCode = EXIT.failed;
  },
});

const standbySwitch = buildCommand<Record<never, never>, [], CliContext>({
  docs: { brief: "exchange the roles of primary and standby; containers keep running" },
  parameters: {},
  async func() {
    const { standby } = await (await this.client())("POST /v1/standby/switch");
    printInfo(this, `${standby} takes over …`);
    await waitForPair(this, "the switch", ({ primary }) => primary === standby);
  },
});

const standbyRm = buildCommand<Record<never, never>, [string], CliContext>({
  docs: {
    brief: "remove the standby and its copy of the data; the node stays",
    fullDescription:
      "Continues without the standby, then disables davit.service on the node and deletes its data. It also works if the node is gone. The cluster's keys do not change, so whoever has copied them from that node still controls the cluster.",
  },
  parameters: { positional: oneRef("NODE", "name, ID or start of the ID", nodeNames) },
  async func(_flags, node) {
    const { name } = await (await this.client()).removeStandby(node, progressPrinter(this, node));
    printResult(this, `${name} is no longer the standby`);
  },
});

/** Prints the start of each step, and the results that say more than that. */
function progressPrinter(context: CliContext, node: string): (progress: JoinProgress) => void {
  let lastMessage = "";
  return ({ state, message }) => {
    if (message !== lastMessage) printInfo(context, `${node}: ${message}${state === "started" ? " …" : ""}`);
    lastMessage = message;
  };
}

/** Waits until the pair has these roles and is as safe as its machines allow, then prints it. */
async function waitForPair(
  context: CliContext,
  operation: string,
  hasRoles: (view: StandbyView) => boolean,
): Promise<void> {
  const client = await context.client();
  const hasThirdNode = (await client("GET /v1/nodes").catch(() => undefined))?.length !== 2;
  const isSettled = (view: StandbyView): boolean =>
    hasRoles(view) &&
    (view.state === "protected" || (!hasThirdNode && view.isPaired && view.problem?.kind === "no_witness"));
  let lastCopyingMs = context.nowMs();
  const view = await waitForChange(context, {
    operation,
    progressCommand: "davit standby ls",
    read: () => client("GET /v1/standby"),
    isDone: (current) => {
      if (current.problem?.kind === "copying") lastCopyingMs = context.nowMs();
      return isSettled(current) || context.nowMs() - lastCopyingMs > SETTLE_TIMEOUT_MS;
    },
    describe: ({ problem }) => (problem?.kind === "copying" ? `${problem.message} …` : undefined),
    timeoutMs: Infinity,
  });
  if (view === undefined) return;
  printResult(context, renderStandby(view));
  if (isSettled(view)) return;
  throw new DavitError("timeout", `${operation} is not complete after ${SETTLE_TIMEOUT_MS / 1_000} s`, {
    hint: "davit keeps trying. See the reason above, and journalctl -u davit on both machines",
  });
}

function renderStandby(view: StandbyView): string {
  const { state, problem, unreachedByStandby: unreached } = view;
  if (state === "none") return "there is no standby; add one with davit standby add NODE";
  const rows = (["primary", "standby", "witness"] as const).map((role) => [role, view[role] ?? "-"]);
  const headings = {
    protected: "protected: any one machine may fail",
    unprotected: view.isPaired ? "not protected, but both have every change" : "not protected",
    waiting: `${view.answeredBy ?? "this member"} is waiting, and there is no acting primary that it knows of`,
  };
  return [
    renderTable(["ROLE", "NODE"], rows),
    "",
    problem === undefined ? headings[state] : `${headings[state]}: ${problem.message}`,
    ...(problem?.command === undefined ? [] : [`  ${problem.command}`]),
    ...(unreached.length === 0
      ? []
      : [
          `warning: the standby cannot log in to ${unreached.join(", ")}, and could not manage tasks there. Let the firewall admit SSH from ${view.standby}, or correct the address: davit node update`,
        ]),
  ].join("\n");
}

export const STANDBY_COMMANDS: Commands = { add: standbyAdd, ls: standbyLs, switch: standbySwitch, rm: standbyRm };
