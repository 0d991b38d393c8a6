// Defines `davit swarm import`. Its code is loaded only when it runs.

import { buildCommand } from "@stricli/core";
import type { CliContext, Commands } from "../../base/context.ts";
import type { ImportFlags } from "./import.ts";

const swarmImport = buildCommand<ImportFlags, [], CliContext>({
  docs: {
    brief: "write the stacks of a running Swarm as Compose files",
    fullDescription:
      "Reads a running Swarm, and changes nothing there. Writes a folder with a Compose file and the configs for each stack, and asks for the values of secrets. Then it lists what differs in davit, which data you must bring over, and the commands for that. It needs no cluster, and overwrites no file that you have edited. davit help from-swarm has the whole move.",
  },
  parameters: {
    flags: {
      from: {
        kind: "parsed",
        parse: String,
        brief: "a manager of the Swarm: ssh://[user@]host[:port], or unix:///var/run/docker.sock on the manager itself",
        placeholder: "ADDRESS",
      },
      output: { kind: "parsed", parse: String, default: "swarm", brief: "the folder to write to", placeholder: "DIR" },
    },
    aliases: { o: "output" },
  },
  async func(flags) {
    const { importSwarm } = await import("./import.ts");
    await importSwarm(this, flags);
  },
});

export const SWARM_COMMANDS: Commands = { import: swarmImport };
