// Lists the task features that older agents would misread. A task is placed only on nodes whose agents support all
// the features that it uses. So a cluster keeps working while it is upgraded node by node. Pure.

import { PROBES } from "#contract/base/constants.ts";
import { secretUses } from "../model/access/secret.ts";
import { type Build, type Feature, supports } from "../model/features.ts";
import { FILE_VARIABLES, functionHas } from "../model/functions/function-files.ts";
import { isServerlessFunction, RUNTIME_VARIABLES } from "../model/functions/function.ts";
import { isClusterImage } from "../model/services/image.ts";
import { isProgram } from "../model/services/program.ts";
import type { ProbeKind, TaskTemplate } from "../model/services/service-spec.ts";
import { storedFoldersOf } from "../model/volumes/stored-folder.ts";

/** A feature's name for users, and what an agent must support for it. */
type FeatureRequirement = { readonly needs: Feature | number; readonly feature: string };

/** One detector for each template feature that not every agent supports. */
const FEATURE_DETECTORS: readonly ((template: TaskTemplate) => FeatureRequirement | undefined)[] = [
  ({ container }) => (isProgram(container) ? { needs: "programs", feature: "programs" } : undefined),
  ({ container }) => (isServerlessFunction(container) ? { needs: "functions", feature: "functions" } : undefined),
  ({ container }) =>
    (container.env[RUNTIME_VARIABLES.maxBodyBytes] ?? container.env[RUNTIME_VARIABLES.worker]) === undefined
      ? undefined
      : { needs: "functionSettings", feature: "functions with max_body or a Wrangler file" },
  ({ health: { probe } }) => {
    // Data from a newer davit may contain probe kinds that this version does not support either.
    const protocol = firstProtocolWithProbe(probe.kind) ?? Infinity;
    return protocol === 1 ? undefined : { needs: protocol, feature: `${probe.kind} health checks` };
  },
  ({ container }) =>
    container.mounts.some((mount) => mount.kind === "tmpfs" && mount.options !== undefined)
      ? { needs: "tmpfsOptions", feature: "options of tmpfs beyond size and mode" }
      : undefined,
  ({ container }) =>
    container.mounts.some(({ kind }) => kind === "folder")
      ? { needs: "folders", feature: "folders of a stack" }
      : undefined,
  ({ container }) => (secretUses(container).length > 0 ? { needs: "secrets", feature: "secrets" } : undefined),
  ({ container }) =>
    isClusterImage(container.image) ? { needs: "storedImages", feature: "images without a registry" } : undefined,
  ({ container }) => (storedFoldersOf(container).length > 0 ? { needs: "blobs", feature: "large folders" } : undefined),
  ({ container }) =>
    functionHas(container, "files") || functionHas(container, "data")
      ? { needs: "blobs", feature: "files and data of functions" }
      : undefined,
  ({ container }) =>
    FILE_VARIABLES.isLarge in container.env
      ? { needs: "largeProjects", feature: "functions above 200 MiB or 20,000 files" }
      : undefined,
  ({ container }) =>
    container.networkMode === "service" ? { needs: "sidecars", feature: "network_mode: service:NAME" } : undefined,
  ({ placement }) =>
    [...placement.constraints.map(({ attribute }) => attribute), ...placement.spreadOver].some(
      (attribute) => attribute === "node.site" || attribute === "node.edge",
    )
      ? { needs: "edgeNodes", feature: "node.site and node.edge" }
      : undefined,
  ({ onLeaseLost }) => (onLeaseLost === "stop" ? { needs: "watchdog", feature: "on_lease_lost: stop" } : undefined),
];

/**
 * Returns the lowest PROTOCOL_VERSION whose agents support a kind of health check, or undefined if only a newer davit
 * has that kind.
 */
export function firstProtocolWithProbe(kind: string): number | undefined {
  return Object.hasOwn(PROBES, kind) ? PROBES[kind as ProbeKind].since : undefined;
}

/** The scheduler asks about one template for each node. */
const requirementsByTemplate = new WeakMap<TaskTemplate, readonly FeatureRequirement[]>();

/** Returns the name of a feature in the template that the agent does not support, or undefined if it supports all. */
export function findUnsupportedFeature(agent: Build | undefined, template: TaskTemplate): string | undefined {
  let requirements = requirementsByTemplate.get(template);
  if (requirements === undefined) {
    requirements = FEATURE_DETECTORS.flatMap((detect) => detect(template) ?? []);
    requirementsByTemplate.set(template, requirements);
  }
  return requirements.find(({ needs }) => !supports(agent, needs))?.feature;
}
