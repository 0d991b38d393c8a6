// Defines `davit docker`, which runs the user's docker command against the cluster, and `davit docker serve`.

import { buildCommand, buildRouteMap } from "@stricli/core";
import type { CliContext } from "../../base/context.ts";
import { stringFlag } from "../../base/flags.ts";

const command = buildCommand<Record<never, never>, string[], CliContext>({
  docs: {
    brief: "run a docker command against the cluster (default)",
    fullDescription:
      "Runs the docker command of this machine against the cluster, as if that were a Swarm: davit docker service ls. Flags for davit, such as --context, go before the word docker. The exit code is that of docker. davit help docker-cli lists the commands and the differences from Swarm.",
  },
  parameters: {
    positional: { kind: "array", parameter: { brief: "arguments of docker", parse: String, placeholder: "ARGUMENT" } },
  },
  async func(_flags, ...argv) {
    const { runDocker } = await import("./run.ts");
    this.process.exitCode = await runDocker(this, argv);
  },
});

const serve = buildCommand<{ readonly socket?: string }, [], CliContext>({
  docs: {
    brief: "serve Docker's Swarm API on a local socket",
    fullDescription:
      "Serves Docker's Swarm API on a Unix socket until you press Ctrl-C, for DOCKER_HOST or a Docker context. It reaches the coordinator like every other command, and has the same rights. Only your user can open the socket.",
  },
  parameters: {
    flags: {
      socket: stringFlag(
        "PATH",
        "path of the socket (default: davit-docker.sock in $XDG_RUNTIME_DIR, or else in the home folder)",
      ),
    },
  },
  async func({ socket }) {
    const { serveUntilInterrupted } = await import("./run.ts");
    await serveUntilInterrupted(this, socket);
  },
});

export const docker = buildRouteMap<string, CliContext>({
  routes: { command, serve },
  defaultCommand: "command",
  docs: {
    brief: "use the docker command for services, stacks and nodes, as with Swarm",
    fullDescription:
      "davit docker ARGUMENT... runs the docker command of this machine against the cluster, as if that were a Swarm: davit docker service ls. davit help docker-cli lists the commands and the differences from Swarm.",
  },
});
