// Defines `davit init`, which turns bare hosts into a cluster. It has no state of its own: each run looks at the hosts
// (inspect.ts), decides what is missing (plan.ts), and calls the steps of other commands (run.ts).

import { buildCommand } from "@stricli/core";
import type { CliContext } from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { variadicRefArgument } from "../../base/refs.ts";
import { CLUSTER_OPTION_FLAGS } from "../../operations/install/up-flags.ts";
import { SSH_FLAGS, VERBOSE_FLAG } from "../../operations/nodes/ssh-flags.ts";
import { KEY_FILE_FLAG } from "../../operations/volumes/repository-login.ts";
import type { InitFlags } from "./run.ts";

export const init = buildCommand<InitFlags, string[], CliContext>({
  docs: {
    brief: "set up a cluster on these hosts, over SSH",
    fullDescription:
      "Checks all hosts, shows a plan and asks once. Then it installs the coordinator on the first host, adds all hosts as nodes, and saves the cluster's address as a context. With three or more hosts, the second becomes the standby. Log in as root or as a user with sudo; on these two hosts, sudo must need no password. Run it again to continue after a failure, or to use the cluster from another machine. It never resets, upgrades or removes anything. With --from, it rebuilds a cluster on fresh hosts from what davit backup --to has saved. That needs the recovery key, for which it asks unless DAVIT_RECOVERY_KEY is set.",
  },
  parameters: {
    aliases: { i: "identity", y: "yes" },
    positional: variadicRefArgument("[user@]host[:port]", "hosts of the cluster"),
    flags: {
      name: stringFlag("NAME", "name of the context (default: default)"),
      from: stringFlag("REPOSITORY", "rebuild the cluster from its newest backup in this repository"),
      keyFile: KEY_FILE_FLAG,
      oldHostsOff: booleanFlag("confirm that the old hosts are off; otherwise a rebuild is a rehearsal"),
      noStandby: booleanFlag("add no standby coordinator"),
      dryRun: booleanFlag("check the hosts and show the plan, but change nothing"),
      yes: booleanFlag("do not ask; new host keys also need --accept-host-key"),
      verbose: VERBOSE_FLAG,
      ...SSH_FLAGS,
      ...CLUSTER_OPTION_FLAGS,
    },
  },
  async func(flags, ...targets) {
    const { initCluster } = await import("./run.ts");
    await initCluster(this, flags, [...new Set(targets.map((target) => target.replace(/^ssh:\/\//, "")))]);
  },
});
