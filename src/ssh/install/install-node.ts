// The steps that all joins share, whether the coordinator runs them over SSH or `davit join` runs them on the host
// itself: check the host, install Docker and the agent, and open the firewall.

import type { HostData } from "#core/commands/nodes/add-node.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { SSH_USER } from "../base/paths.ts";
import type { StepOutcome, StepRunner } from "../base/steps.ts";
import { listVolumes } from "../host-data/host-volumes.ts";
import type { HostFacts } from "../preflight/facts.ts";
import type { MeshSettings } from "../preflight/network-plan.ts";
import { ensureSshAccess } from "./access.ts";
import { type AgentConfig, ensureFiles } from "./agent.ts";
import { ensureEngine, ensureLiveRestore } from "./engine.ts";
import { ensureFirewallRules } from "./host-firewall.ts";
import { removeLeftovers } from "./leftovers.ts";
import { preflight, type PreflightInput } from "./preflight.ts";

export type CheckedHost = { readonly facts: HostFacts; readonly formerId: string | undefined };

/** Runs the preflight checks, and removes leftovers first. `beforeRemoval` can prevent that by rejecting. */
export async function checkHost(
  steps: StepRunner,
  reportProgress: (message: string) => void,
  input: Omit<PreflightInput, "removeLeftovers"> & { readonly beforeRemoval?: (facts: HostFacts) => Promise<void> },
): Promise<StepOutcome<CheckedHost>> {
  const { facts, warnings, previousNodeId } = await preflight({
    ...input,
    removeLeftovers: (currentFacts) =>
      steps.run("leftovers", "remove the leftovers of an earlier installation", async () => {
        await input.beforeRemoval?.(currentFacts);
        return await removeLeftovers(input.shell, currentFacts, input.context);
      }),
  });
  const texts = warnings.map((finding) => `${finding.message}; ${finding.hint}`);
  for (const text of texts) reportProgress(text);
  // Only a step's result stays on the screen.
  const verdict = `${facts.os.name}, ${facts.architecture}, kernel ${facts.kernel}: the host can join`;
  const message = [verdict, ...texts].join(". Warning: ");
  return {
    value: { facts, formerId: previousNodeId },
    message,
    note: texts.map((text) => `Warning: ${text}`).join(". "),
  };
}

export type InstallInput = AgentConfig & {
  readonly shell: HostCommands;
  readonly facts: HostFacts;
  readonly mesh: MeshSettings;
  /** The cluster's public SSH key. */
  readonly clusterKey: string;
  /** The volumes that may still be on the hosts of removed nodes. */
  readonly removedNodes?: { readonly volumes: readonly string[] } | undefined;
  readonly takesOver: boolean;
  /** Runs the step that brings the agent's binary to the host. Resolves with true if the binary has changed. */
  readonly installBinary: () => Promise<boolean>;
};

export type InstalledNode = Omit<HostData, "formerId"> & {
  /** The agent's public key, as JWK JSON. */
  readonly agentKey: string;
  /** True if a running agent must be restarted. */
  readonly hasChanged: boolean;
  readonly hasNewBinary: boolean;
};

/** Installs everything that a node needs, but does not start the agent. */
export async function installNode(steps: StepRunner, input: InstallInput): Promise<InstalledNode> {
  const { shell, facts } = input;
  const [, agent] = await allAfterSettled([
    steps.run("engine", "install and start Docker", async (reportProgress) =>
      ensureLiveRestore(shell, await ensureEngine(shell, facts, reportProgress)),
    ),
    prepareAgent(steps, input),
  ]);
  const volumes = await findVolumes(input);
  await steps.run("firewall", "open the host's firewall", () => ensureFirewallRules(shell, facts, input.mesh));
  return { ...agent, ...volumes };
}

/**
 * Like Promise.all, but waits until both promises have settled, so that no work continues after a failure is reported.
 */
async function allAfterSettled<A, B>(promises: readonly [Promise<A>, Promise<B>]): Promise<[A, B]> {
  await Promise.allSettled(promises);
  return await Promise.all(promises);
}

/** Sets up the agent's user, binary and files. They do not need Docker, so this runs while packages are installed. */
async function prepareAgent(
  steps: StepRunner,
  input: InstallInput,
): Promise<Pick<InstalledNode, "agentKey" | "hasChanged" | "hasNewBinary">> {
  const { shell, facts, clusterKey } = input;
  const [, hasNewBinary] = await allAfterSettled([
    steps.run("access", `allow logins with the cluster's key as ${SSH_USER}`, () =>
      ensureSshAccess(shell, facts, clusterKey),
    ),
    input.installBinary(),
  ]);
  const files = await steps.run("files", "write the agent's files", () => ensureFiles(shell, input));
  return { agentKey: files.agentKey, hasNewBinary, hasChanged: hasNewBinary || files.changedPaths.length > 0 };
}

async function findVolumes(input: InstallInput): Promise<Omit<HostData, "formerId">> {
  const { shell, removedNodes, clusterId, takesOver } = input;
  const clusterIdByVolume = await listVolumes(shell);
  return {
    volumeExistsByName: new Map((removedNodes?.volumes ?? []).map((name) => [name, clusterIdByVolume.has(name)])),
    plainVolumeNames: [...clusterIdByVolume].flatMap(([name, id]) => (id === "" ? name : [])),
    hasVolumesOfOtherCluster: [...clusterIdByVolume.values()].some(
      (id) => id !== clusterId && (id !== "" || takesOver),
    ),
  };
}
