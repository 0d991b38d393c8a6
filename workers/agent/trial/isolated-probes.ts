// Runs the health checks of a container without a network. Its ports can be reached only from its own network
// namespace, so the agent's binary runs the probe there, as `davit agent probe`.

import type { ContainerEngine } from "#ports/container-engine.ts";
import type { RunHostCommand } from "../os/run-command.ts";
import type { ProbeResult, ProbeRunner } from "../tasks/prober.ts";

/** The probe has its own timeout. This one ends a process that hangs. */
const TIMEOUT_MS = 120_000;

export function isolatedProbes(usual: ProbeRunner, engine: ContainerEngine, run: RunHostCommand): ProbeRunner {
  return {
    async probe(target) {
      if (!("port" in target.health.probe)) return await usual.probe(target);
      const container = await engine.inspectContainer(target.containerId).catch(() => undefined);
      if (container?.networkNamespacePath === undefined) return { ok: false, output: "", isSkipped: true };
      const argv = ["nsenter", `--net=${container.networkNamespacePath}`, process.execPath, "agent", "probe"];
      const { exitCode, stdout, stderr } = await run(argv, { stdin: JSON.stringify(target), timeoutMs: TIMEOUT_MS });
      return exitCode === 0 ? (JSON.parse(stdout) as ProbeResult) : { ok: false, output: stderr };
    },
  };
}
