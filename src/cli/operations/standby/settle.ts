// Installs a standby, waits until the cluster is protected, and shows the roles. `davit standby` and `davit node add`
// share these steps.

import { NoAnswerError } from "#client/response-errors.ts";
import type { StandbyRequest, StandbyView } from "#contract/cluster/standby.ts";
import { DavitError } from "#core/base/errors.ts";
import { lacksNodesForWitness } from "#core/pair/status.ts";
import { type CliContext, printResult } from "../../base/context.ts";
import { renderTable } from "../../render/table.ts";
import { clientAvoiding } from "./other-coordinator.ts";
import { notCompleteError, progressPrinter, waitForPair } from "./wait.ts";

export async function readStandby(context: CliContext): Promise<StandbyView> {
  return await (
    await context.client()
  )("GET /v1/standby");
}

export async function installStandby(context: CliContext, request: StandbyRequest, print = printResult): Promise<void> {
  const { node, witness } = request;
  const client = await clientAvoiding(context, node);
  const { name } = await client.addStandby(request, progressPrinter(context, node)).catch(explainBrokenConnection);
  const witnessName = witness && (await client("GET /v1/nodes/{ref}", { ref: witness })).name;
  const hasExpectedRoles = (view: StandbyView): boolean =>
    view.standby === name && (witnessName === undefined || view.witness === witnessName);
  await waitUntilSettled(context, "the copy", hasExpectedRoles, print);
}

/**
 * Waits until the primary and the standby have the expected roles and the cluster is protected against the failure of
 * any one machine. With only two nodes, it is enough that the standby has every change. Then prints the roles.
 */
export async function waitUntilSettled(
  context: CliContext,
  operation: string,
  hasExpectedRoles: (view: StandbyView) => boolean,
  print = printResult,
): Promise<void> {
  const client = await context.client();
  const nodes = await client("GET /v1/nodes").catch(() => undefined);
  // A node that is gone cannot become the witness (the third node, which breaks ties), so waiting for it does not help.
  const nodeCount =
    nodes?.filter(({ presence, edge }) => edge === undefined && (presence === "ready" || presence === "silent"))
      .length ?? Infinity;
  const isSettled = (view: StandbyView): boolean =>
    hasExpectedRoles(view) && (view.state === "protected" || lacksNodesForWitness(view.problem, nodeCount));
  const view = await waitForPair(context, operation, () => client("GET /v1/standby"), isSettled);
  if (view === undefined) return;
  print(context, renderStandby(view));
  if (!isSettled(view))
    throw notCompleteError(operation, view, "davit keeps trying. See `journalctl -u davit` on both machines");
}

/**
 * Adds a hint to the error of a broken connection. The standby stops during `add` and `rm`, which breaks any connection
 * that went through the standby.
 */
export function explainBrokenConnection(error: unknown): never {
  if (!(error instanceof NoAnswerError)) throw error;
  throw new DavitError(error.code, error.message, {
    hint: "`davit standby ls` shows the result. This command stops the standby, so send it to the primary's address only",
    cause: error,
  });
}

export function renderStandby(view: StandbyView): string {
  const { state, problem, unreachedByStandby: unreached } = view;
  if (state === "none" && view.lostStandby !== undefined)
    return `there is no standby since ${view.lostStandby.node} has failed; add one with \`davit standby add NODE\`, or run \`davit standby accept\``;
  if (state === "none") return "there is no standby; add one with `davit standby add NODE`";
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
    ...(problem?.command === undefined ? [] : [`  \`${problem.command}\``]),
    ...(unreached.length === 0
      ? []
      : [
          `warning: the standby cannot log in to ${unreached.join(", ")}, and could not manage tasks there. Let the firewall admit SSH from ${view.standby}, or correct the address with \`davit node update NODE --address HOST\``,
        ]),
  ].join("\n");
}
