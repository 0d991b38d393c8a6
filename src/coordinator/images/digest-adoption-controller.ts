// Fills in the image digest of a service version that has none, by reading it from the running containers. The digest
// is missing if an earlier davit release created the version, or if the registry was down during the deployment. No
// task is replaced. If the containers run different images, or no registry has the image, the version stays without a
// digest.

import { reasonOf } from "#core/base/errors.ts";
import { adoptImageDigest, shouldResolveTag } from "#core/commands/images/image-digests.ts";
import { currentVersion } from "#core/facts/services/current-version.ts";
import { type RunningContainer, runningContainersByService } from "#core/facts/services/running-containers.ts";
import type { ServiceVersion } from "#core/model/records.ts";
import type { AgentCalls } from "../agent-client/agent-calls.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/** Recording a digest is not urgent, so the controller polls instead of running after each status report. */
const CHECK_INTERVAL_MS = 15_000;
/** The time until the same containers are examined again. A registry that was down may be back. */
const RETRY_INTERVAL_MS = 600_000;

type ImageCalls = Pick<AgentCalls, "inspectImage" | "resolveImage">;

export class DigestAdoptionController extends Controller {
  readonly #calls: ImageCalls;
  /**
   * The last attempt for each service. `fingerprint` covers the container IDs and agent versions at that time. If
   * it changes, the controller tries again without waiting for the retry interval.
   */
  readonly #attempts = new Map<string, { readonly fingerprint: string; readonly atMs: number }>();

  constructor(context: ControllerContext, calls: ImageCalls) {
    super(context, { name: "image-digests" });
    this.#calls = calls;
  }

  protected override reconcile(): NextRunMs {
    const { queue, clock, worldOf } = this.context;
    const { state } = queue;
    const containersByService = runningContainersByService(worldOf(state));
    for (const id of this.#attempts.keys()) if (!state.service.has(id)) this.#attempts.delete(id);
    for (const service of state.service.values()) {
      const version = currentVersion(state, service);
      const containers = (containersByService.get(service.id) ?? []).filter(
        (container) => container.version.templateHash === version.templateHash,
      );
      if (version.imageDigest !== undefined || !shouldResolveTag(version.spec) || containers.length === 0) continue;
      const fingerprint = containers
        .map(({ containerId, nodeId }) => `${containerId}/${state.nodeStatus.get(nodeId)?.agentVersion}`)
        .join(" ");
      const lastAttempt = this.#attempts.get(service.id);
      if (lastAttempt?.fingerprint === fingerprint && Math.abs(clock.nowMs() - lastAttempt.atMs) < RETRY_INTERVAL_MS)
        continue;
      this.#attempts.set(service.id, { fingerprint, atMs: clock.nowMs() });
      this.jobs.run(service.id, () => this.#recordDigest(version, containers));
    }
    return CHECK_INTERVAL_MS;
  }

  async #recordDigest(version: ServiceVersion, containers: readonly RunningContainer[]): Promise<undefined> {
    const digest = await this.#findCommonPullableDigest(version.spec.template.container.image, containers).catch(
      (error: unknown) => {
        this.context.log.debug("cannot read the digest", { service: version.spec.name, reason: reasonOf(error) });
        return undefined;
      },
    );
    if (digest !== undefined) await this.context.queue.commit((state) => adoptImageDigest(state, version, digest));
    return undefined;
  }

  /** Returns the digest that all containers run, if other nodes can pull it from the registry. */
  async #findCommonPullableDigest(image: string, containers: readonly RunningContainer[]): Promise<string | undefined> {
    const { node: nodes } = this.context.queue.state;
    const digests = new Set<string | undefined>();
    for (const { nodeId, containerId } of containers) {
      const node = nodes.get(nodeId);
      digests.add(node && (await this.#calls.inspectImage(node, { image, containerId })).digest);
    }
    const [digest] = digests;
    const node = nodes.get(containers[0]?.nodeId ?? "");
    if (digests.size > 1 || digest === undefined || node === undefined) return undefined;
    return "digest" in (await this.#calls.resolveImage(node, `${image}@${digest}`)) ? digest : undefined;
  }
}
