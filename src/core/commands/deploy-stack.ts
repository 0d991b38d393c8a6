// Computes the changes of a stack deployment: networks and volumes first, then services in file order, then removals.
// Equivalent settings cause no change. Each step has a description and, if it changes something, an event. A dry run
// returns the same steps. Pure.

import { DavitError } from "../model/errors.ts";
import type { StackSpec } from "../model/service-spec.ts";
import type { DeployStepView } from "../../contract/stacks.ts";
import { restartedWith } from "./check-dependencies.ts";
import { certificateFaults } from "./certificates.ts";
import { checkStack } from "./check-spec.ts";
import type { Command } from "./command.ts";
import { Draft } from "./draft.ts";
import { deployWarnings } from "./deploy-warnings.ts";
import { withKnownFolders } from "./folder-volumes.ts";
import { refuse } from "./fault.ts";
import { withStoredImage } from "./images.ts";
import { serviceAddresses } from "./service-address.ts";
import { publishedPorts } from "./published-ports.ts";
import type { GivenSecret } from "./check-secrets.ts";
import { changeSecrets, withSecrets } from "./stack-secrets.ts";
import type { Deploy } from "./deployment.ts";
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
export function deployStack(wanted: StackSpec, secrets: readonly GivenSecret[] = []): Command<DeployResult> {
  return (state, context) => {
    const known = withKnownFolders(state, wanted, context.hash);
    const services = known.services.map((service) => withStoredImage(state, `deploy ${known.name}`, service));
    const spec = { ...known, services: withSecrets(state, known.name, services, secrets) };
    checkStack(spec, specsOutside(state, spec.name), context);
    const restarted = restartedWith(spec.services, changedTemplates(state, spec, context));
    refuse(`deploy ${spec.name}`, certificateFaults(spec.services, state));
    const deploy: Deploy = {
      state,
      context,
      draft: new Draft(),
      steps: [],
      warnings: [...deployWarnings(state, spec)],
      stack: spec.name,
      restarted,
      nextAddress: serviceAddresses(state),
      ports: publishedPorts(state, spec.name, spec.services),
    };
    for (const config of spec.configs ?? [])
      if (!state.configFile.has(config.id)) deploy.draft.change({ op: "put", kind: "configFile", record: config });
    changeSecrets(deploy, spec.services, secrets);
    for (const network of spec.networks) deployNetwork(deploy, network);
    for (const volume of spec.volumes) deployVolume(deploy, volume);
    for (const service of spec.services) deployService(deploy, service, spec.services);
    removeServices(deploy, new Set(spec.services.map((service) => service.name)));
    removeNetworks(deploy, new Set(spec.networks.map((network) => network.name)));
    return deploy.draft.finish({ stack: spec.name, steps: deploy.steps, warnings: deploy.warnings });
  };
}

/** Removes a stack's services and networks. With `volumes`, also removes its volumes and their data on every node. */
export function removeStack(input: { readonly name: string; readonly volumes: boolean }): Command<DeployResult> {
  return (state, context) => {
    const deploy: Deploy = {
      state,
      context,
      draft: new Draft(),
      steps: [],
      warnings: [],
      stack: input.name,
      restarted: new Set(),
      nextAddress: serviceAddresses(state),
      ports: new Map(),
    };
    removeServices(deploy, new Set());
    removeNetworks(deploy, new Set());
    const volumes = [...state.volume.values()].filter((volume) => volume.stack === input.name);
    changeSecrets(deploy, [], [], input.volumes ? volumes : []);
    const hasTraces = deploy.steps.length > 0 || (input.volumes && volumes.length > 0);
    if (!hasTraces) {
      const kept = volumes.length > 0 ? ` (only its volumes are left)` : "";
      throw new DavitError("not_found", `there is no stack '${input.name}'${kept}`, {
        wayOut: "list the stacks: davit stack ls",
      });
    }
    const warnings = input.volumes
      ? volumes.flatMap((volume) => removeStackVolume(deploy, volume))
      : volumes.length > 0
        ? [`these volumes stay: ${volumes.map((volume) => volume.name).join(", ")}`]
        : [];
    return deploy.draft.finish({ stack: input.name, steps: deploy.steps, warnings: [...deploy.warnings, ...warnings] });
  };
}
