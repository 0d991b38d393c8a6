// Defines `davit node invite`, which prints a token for a device behind NAT, and `davit join`, which the user then runs
// on that device.

import { buildCommand } from "@stricli/core";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, delay, JSON_FLAG, printInfo, printJson, printResult } from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { singleRefArgument } from "../../base/refs.ts";
import { JoinProgressPrinter } from "../../operations/nodes/join-progress.ts";

type InviteFlags = { readonly site?: string; readonly revoke: boolean; readonly json: boolean };

export const nodeInvite = buildCommand<InviteFlags, [string], CliContext>({
  docs: {
    brief: "print a token with which a device behind NAT joins as an edge node",
    fullDescription:
      "Prints a token for one device, valid for an hour. On the device, run sudo davit join TOKEN. The cluster needs a gateway: davit node update NODE --gateway HOST. If you invite an edge node again, its device keeps its ID and its data, and earlier tokens for it stop working. davit node ls lists the open invitations.",
  },
  parameters: {
    positional: singleRefArgument("NAME", "name of the new node"),
    flags: {
      site: stringFlag(
        "SITE",
        "site of the node, whose nodes reach each other directly; default: a site with the node's name",
      ),
      revoke: booleanFlag("end the open invitation of this name instead"),
      json: JSON_FLAG,
    },
  },
  async func({ site, revoke, json }, name) {
    if (revoke && (site !== undefined || json))
      throw new DavitError("invalid_input", "--revoke cannot be combined with --site or --json");
    const client = await this.client();
    if (revoke) {
      await client("DELETE /v1/node-invitations/{name}", { name });
      return printResult(this, `the token for ${name} no longer works`);
    }
    const invitation = await client("POST /v1/node-invitations", {
      body: { name, ...(site === undefined ? {} : { site }) },
    });
    if (json) return printJson(this, invitation);
    printResult(this, invitation.token);
    const { site: presentSite } = (await client("GET /v1/nodes")).find((node) => node.name === name)?.edge ?? {};
    if (presentSite !== undefined && presentSite !== invitation.site)
      printInfo(this, `warning: ${name} is in site ${presentSite}, and moves to ${invitation.site} when it joins`);
    printInfo(
      this,
      `\nThis token lets one device join as ${name} in site ${invitation.site}, within an hour. On the device, run:\n  \`sudo davit join TOKEN\``,
    );
  },
});

export const join = buildCommand<{ readonly takeOver: boolean }, [string], CliContext>({
  docs: {
    brief: "join this machine to a cluster as an edge node (as root)",
    fullDescription:
      "Checks this machine, installs Docker if it is missing, and installs this binary as davit's agent. The machine needs an SSH server, but no open port: it connects to the cluster's gateways with SSH and WireGuard (UDP). After a failure, run the same command again: it continues where it stopped.",
  },
  parameters: {
    positional: singleRefArgument("TOKEN", "the token from davit node invite, or - to read it from standard input"),
    flags: {
      takeOver: booleanFlag("leave an old davit cluster: deletes the containers of that cluster, keeps the volumes"),
    },
  },
  func: joinCluster,
});

async function joinCluster(this: CliContext, flags: { readonly takeOver: boolean }, text: string): Promise<void> {
  const { decodeToken } = await import("#ssh/invitation/token.ts");
  const token = decodeToken(text === "-" ? await this.readStdin() : text);
  if (process.getuid?.() !== 0)
    throw new DavitError("forbidden", "`davit join` needs root", { hint: "run `sudo davit join TOKEN`" });
  if (!import.meta.url.startsWith("file:///$bunfs/"))
    throw new DavitError("not_supported", "cannot join: this is not a built binary, so it cannot become the agent", {
      hint: "build it (`npm run build`), then run dist/davit-linux-… join",
    });
  const { joinDevice } = await import("#ssh/invitation/join-device.ts");
  const { createCoordinatorCalls } = await import("#ssh/invitation/coordinator-calls.ts");
  const { ensureBinaryFromFile } = await import("#ssh/install/agent.ts");
  const { hashOfFile } = await import("#ssh/install/binary.ts");
  const { readHostKey } = await import("#ssh/connection/connection.ts");
  const { LOCAL_SHELL } = await import("#ssh/shell/local-shell.ts");
  const timers = { nowMs: this.nowMs, sleep: (delayMs: number) => delay(this, delayMs) };
  const printer = new JoinProgressPrinter(this);
  try {
    const { nodeName, site } = await joinDevice({
      ...timers,
      shell: LOCAL_SHELL,
      call: createCoordinatorCalls(token, timers),
      installBinary: async (facts) =>
        await ensureBinaryFromFile(LOCAL_SHELL, facts, process.execPath, await hashOfFile(process.execPath)),
      readHostKey: (port) => readHostKey({ host: "127.0.0.1", port }),
      takesOver: flags.takeOver,
      report: (progress) => printer.printStep("join", progress, progress.state === "failed"),
    });
    printResult(this, `${nodeName} is ready in site ${site}`);
  } finally {
    printer.clearLiveLines();
  }
}
