// Defines the `davit standby` commands, which manage the second coordinator that takes over when the first one (the
// primary) fails. The two together are called the pair.

import { buildCommand } from "@stricli/core";
import { NoAnswerError } from "../../client/response-errors.ts";
import type { StandbyView } from "../../contract/standby.ts";
import { DavitError } from "../../core/model/errors.ts";
import { lacksNodesForWitness } from "../../core/pair/status.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printJson, printResult } from "../context.ts";
import { EXIT } from "../exit-codes.ts";
import { completeNodeNames, singleRefArgument } from "../refs.ts";
import { renderTable } from "../render/table.ts";
import { notCompleteError, progressPrinter, waitForPair } from "./wait.ts";

const standbyAdd = buildCommand<{ readonly witness?: string }, [string], CliContext>({
  docs: {
    brief: "install a standby coordinator on a node, and wait until it has all data",
    fullDescription:
      "Installs davit.service on the node, with the primary's options, copies the state and the pushed images, and waits until the cluster is protected. The node gets all keys of the cluster, so root there controls the cluster. The primary must run as a service (davit install) on a machine that is a node. Run it again to repair the standby, to copy changed options, or to choose another witness.",
  },
  parameters: {
    positional: singleRefArgument("NODE", "name, ID or start of the ID", completeNodeNames),
    flags: {
      witness: {
        kind: "parsed",
        parse: String,
        optional: true,
        brief: "the third node, which breaks ties (default: davit chooses one)",
        placeholder: "NODE",
        proposeCompletions: completeNodeNames,
      },
    },
  },
  async func({ witness }, node) {
    const client = await this.client();
    const request = { node, ...(witness === undefined ? {} : { witness }) };
    const { name } = await client.addStandby(request, progressPrinter(this, node)).catch(explainBrokenConnection);
    const witnessName = witness && (await client("GET /v1/nodes/{ref}", { ref: witness })).name;
    const hasExpectedRoles = (view: StandbyView): boolean =>
      view.standby === name && (witnessName === undefined || view.witness === witnessName);
    await showWhenSettled(this, "the copy", hasExpectedRoles);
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
    await showWhenSettled(this, "the switch", ({ primary }) => primary === standby);
  },
});

const standbyRm = buildCommand<Record<never, never>, [string], CliContext>({
  docs: {
    brief: "remove the standby and its copy of the data; the node stays",
    fullDescription:
      "Continues without the standby, then disables davit.service on the node and deletes its data. It also works if the node is gone. The cluster's keys do not change, so whoever has copied them from that node still controls the cluster.",
  },
  parameters: { positional: singleRefArgument("NODE", "name, ID or start of the ID", completeNodeNames) },
  async func(_flags, node) {
    const client = await this.client();
    const { name } = await client.removeStandby(node, progressPrinter(this, node)).catch(explainBrokenConnection);
    printResult(this, `${name} is no longer the standby`);
  },
});

/**
 * Waits until the primary and the standby have the expected roles and the cluster is protected against the failure of
 * any one machine. With only two nodes, it is enough that the standby has every change. Then prints the roles.
 */
async function showWhenSettled(
  context: CliContext,
  operation: string,
  hasExpectedRoles: (view: StandbyView) => boolean,
): Promise<void> {
  const client = await context.client();
  const nodes = await client("GET /v1/nodes").catch(() => undefined);
  // A node that is gone cannot become the witness (the third node, which breaks ties), so waiting for it does not help.
  const nodeCount = nodes?.filter(({ presence }) => presence === "ready" || presence === "silent").length ?? Infinity;
  const isSettled = (view: StandbyView): boolean =>
    hasExpectedRoles(view) && (view.state === "protected" || lacksNodesForWitness(view.problem, nodeCount));
  const view = await waitForPair(context, operation, () => client("GET /v1/standby"), isSettled);
  if (view === undefined) return;
  printResult(context, renderStandby(view));
  if (!isSettled(view))
    throw notCompleteError(operation, view, "davit keeps trying. See journalctl -u davit on both machines");
}

/**
 * Adds a hint to the error of a broken connection. The standby stops during `add` and `rm`, which breaks any connection
 * that went through the standby.
 */
function explainBrokenConnection(error: unknown): never {
  if (!(error instanceof NoAnswerError)) throw error;
  throw new DavitError(error.code, error.message, {
    hint: "davit standby ls shows the result. This command stops the standby, so send it to the primary's address only",
    cause: error,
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
          `warning: the standby cannot log in to ${unreached.join(", ")}, and could not manage tasks there. Let the firewall admit SSH from ${view.standby}, or correct the address with davit node update NODE --address HOST`,
        ]),
  ].join("\n");
}

export const STANDBY_COMMANDS: Commands = { add: standbyAdd, ls: standbyLs, switch: standbySwitch, rm: standbyRm };
