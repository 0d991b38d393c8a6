// Computes the changes of a stack deployment: networks and volumes first, then services in file order, then removals.
// Equivalent settings cause no change. Each step has a description and, if it changes something, an event. A dry run
// returns the same steps. Pure.

import { DavitError } from "../../model/errors.ts";
import type { StackSpec } from "../../model/service-spec.ts";
import type { DeployStepView } from "../../../contract/stacks.ts";
import { dependentsToRestart } from "../checks/check-dependencies.ts";
import { validateCertificateReferences } from "../certificates.ts";
import { checkStack } from "../checks/check-spec.ts";
import type { Command } from "../command.ts";
import { ChangeSet } from "../change-set.ts";
import { deployWarnings } from "./deploy-warnings.ts";
import { resolveFolderVolumes } from "../volumes/folder-volumes.ts";
import { throwIfInvalid } from "../checks/validation-error.ts";
import { withStoredImage } from "../images.ts";
import { createAddressAllocator } from "../service-address.ts";
import { assignPublishedPorts } from "../published-ports.ts";
import type { IncomingSecret } from "../checks/check-secrets.ts";
import { deploySecrets, resolveSecrets } from "./stack-secrets.ts";
import type { DeployContext } from "./deployment.ts";
import { deployService, changedTemplates, removeServices, specsOutside } from "./deploy-services.ts";
import { deployNetwork, removeNetworks } from "./deploy-networks.ts";
import { deployVolume, removeStackVolume } from "./deploy-volumes.ts";

export type DeployResult = {
  readonly stack: string;
  readonly steps: readonly DeployStepView[];
  readonly warnings: readonly string[];
};

/**
 * Changes the stack to match `desired`. `secrets` are the secret values sent with it. Throws `invalid_input` with all
 * errors, `conflict`, `already_exists`, `not_yet` or `not_supported`.
 */
export function deployStack(desired: StackSpec, secrets: readonly IncomingSecret[] = []): Command<DeployResult> {
  return (state, context) => {
    const resolvedSpec = resolveFolderVolumes(state, desired, context.hash);
    const services = resolvedSpec.services.map((service) =>
      withStoredImage(state, `deploy ${resolvedSpec.name}`, service),
    );
    const spec = { ...resolvedSpec, services: resolveSecrets(state, resolvedSpec.name, services, secrets) };
    checkStack(spec, specsOutside(state, spec.name), context);
    const servicesToRestart = dependentsToRestart(spec.services, changedTemplates(state, spec, context));
    throwIfInvalid(`deploy ${spec.name}`, validateCertificateReferences(spec.services, state));
    const deploy: DeployContext = {
      state,
      context,
      changeSet: new ChangeSet(),
      steps: [],
      warnings: [...deployWarnings(state, spec)],
      stack: spec.name,
      servicesToRestart,
      nextAddress: createAddressAllocator(state),
      ports: assignPublishedPorts(state, spec.name, spec.services),
    };
    for (const config of spec.configs ?? [])
      if (!state.configFile.has(config.id)) deploy.changeSet.change({ op: "put", kind: "configFile", record: config });
    deploySecrets(deploy, spec.services, secrets);
    for (const network of spec.networks) deployNetwork(deploy, network);
    for (const volume of spec.volumes) deployVolume(deploy, volume);
    for (const service of spec.services) deployService(deploy, service, spec.services);
    removeServices(deploy, new Set(spec.services.map((service) => service.name)));
    removeNetworks(deploy, new Set(spec.networks.map((network) => network.name)));
    return deploy.changeSet.finish({ stack: spec.name, steps: deploy.steps, warnings: deploy.warnings });
  };
}

/** Removes a stack's services and networks. With `volumes`, also removes its volumes and their data on every node. */
export function removeStack(input: { readonly name: string; readonly volumes: boolean }): Command<DeployResult> {
  return (state, context) => {
    const deploy: DeployContext = {
      state,
      context,
      changeSet: new ChangeSet(),
      steps: [],
      warnings: [],
      stack: input.name,
      servicesToRestart: new Set(),
      nextAddress: createAddressAllocator(state),
      ports: new Map(),
    };
    removeServices(deploy, new Set());
    removeNetworks(deploy, new Set());
    const volumes = [...state.volume.values()].filter((volume) => volume.stack === input.name);
    deploySecrets(deploy, [], [], input.volumes ? volumes : []);
    const stackExists = deploy.steps.length > 0 || (input.volumes && volumes.length > 0);
    if (!stackExists) {
      const volumesNote = volumes.length > 0 ? ` (only its volumes are left)` : "";
      throw new DavitError("not_found", `there is no stack '${input.name}'${volumesNote}`, {
        hint: "list the stacks: davit stack ls",
      });
    }
    const warnings = input.volumes
      ? volumes.flatMap((volume) => removeStackVolume(deploy, volume))
      : volumes.length > 0
        ? [`these volumes stay: ${volumes.map((volume) => volume.name).join(", ")}`]
        : [];
    return deploy.changeSet.finish({
      stack: input.name,
      steps: deploy.steps,
      warnings: [...deploy.warnings, ...warnings],
    });
  };
}
