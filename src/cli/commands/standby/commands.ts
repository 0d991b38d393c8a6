// Defines the `davit standby` commands, which manage the second coordinator that takes over when the first one (the
// primary) fails. The two together are called the pair.

import { buildCommand } from "@stricli/core";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printJson, printResult } from "../../base/context.ts";
import { EXIT } from "../../base/exit-codes.ts";
import { completeNodeNames, NODE_REF } from "../../base/refs.ts";
import { followCoordinatorsNow } from "../../operations/standby/follow.ts";
import { clientAvoiding } from "../../operations/standby/other-coordinator.ts";
import {
  explainBrokenConnection,
  installStandby,
  renderStandby,
  waitUntilSettled,
} from "../../operations/standby/settle.ts";
import { progressPrinter } from "../../operations/standby/wait.ts";

const standbyAdd = buildCommand<{ readonly witness?: string }, [string], CliContext>({
  docs: {
    brief: "install a standby coordinator on a node, and wait until it has all data",
    fullDescription:
      "Installs davit.service on the node, with the primary's options, copies the state and the pushed images, and waits until the cluster is protected. The node gets all keys of the cluster, so root there controls the cluster. The primary must run as a service (davit install) on a machine that is a node. Run it again to repair the standby, to copy changed options, or to choose another witness.",
  },
  parameters: {
    positional: NODE_REF,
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
    await installStandby(this, { node, ...(witness === undefined ? {} : { witness }) });
    await followCoordinatorsNow(this);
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
    await waitUntilSettled(this, "the switch", ({ primary }) => primary === standby);
  },
});

const standbyRm = buildCommand<Record<never, never>, [string], CliContext>({
  docs: {
    brief: "remove the standby and its copy of the data; the node stays",
    fullDescription:
      "Continues without the standby, then disables davit.service on the node and deletes its data. It also works if the node is gone. The cluster's keys do not change, so whoever has copied them from that node still controls the cluster.",
  },
  parameters: { positional: NODE_REF },
  async func(_flags, node) {
    const client = await clientAvoiding(this, node);
    const { name } = await client.removeStandby(node, progressPrinter(this, node)).catch(explainBrokenConnection);
    printResult(this, `${name} is no longer the standby`);
    await followCoordinatorsNow(this);
  },
});

const standbyAccept = buildCommand<Record<never, never>, [], CliContext>({
  docs: {
    brief: "accept that the standby or a third node is missing, and end that warning",
    fullDescription:
      "Ends the warning of davit status that a failed standby has no successor, or that two nodes have no witness. Other faults of the standby are still reported. So is this one, if it happens again after it was repaired.",
  },
  parameters: {},
  async func() {
    const { standby } = await (await this.client())("POST /v1/standby/accept");
    printResult(
      this,
      standby === undefined
        ? "accepted: there is no standby"
        : `accepted: there is no witness. If the primary fails, run \`sudo davit takeover\` on ${standby}`,
    );
  },
});

export const STANDBY_COMMANDS: Commands = {
  add: standbyAdd,
  ls: standbyLs,
  switch: standbySwitch,
  rm: standbyRm,
  accept: standbyAccept,
};
