// Defines the commands that create and remove one network, outside a deployment. Pure.

import type { NetworkRequest } from "#contract/network/networks.ts";
import { DavitError } from "../../base/errors.ts";
import { specOf } from "../../facts/services/current-version.ts";
import type { Network } from "../../model/records.ts";
import { findCluster } from "../../model/world.ts";
import { ChangeSet } from "../base/change-set.ts";
import { type Command, standardEvent } from "../base/command.ts";
import { findByNameOrId } from "../base/resolve.ts";
import { validateStackName } from "../checks/check-spec.ts";
import { validateNetworkNames } from "../checks/check-texts.ts";
import { throwIfInvalid } from "../checks/validation-error.ts";

/**
 * Creates a network. If a record with this name exists but is marked as external, stacks have only referred to that
 * network. The record is then replaced, and the network belongs to the stack in the request, if there is one.
 */
export function createNetwork(request: NetworkRequest): Command<Network> {
  return (state, context) => {
    const { name, stack, internal = false, labels = {} } = request;
    const spec = {
      name,
      ...(stack === undefined ? {} : { stack }),
      driver: "davit",
      internal,
      labels,
      external: false,
    };
    if (stack !== undefined) context.authorizeStack?.({ name: stack, services: [], volumes: [], networks: [spec] }, []);
    throwIfInvalid(`create network ${name}`, [...validateStackName(stack), ...validateNetworkNames([spec])]);
    if (request.needsEncryption === true && findCluster(state)?.encryption === "off")
      throw new DavitError("not_supported", `cannot create the encrypted network ${name}: the cluster encrypts none`, {
        hint: "remove the option, or use a cluster that was created without --encryption off",
      });
    const existing = [...state.network.values()].find((network) => network.name === name);
    if (existing !== undefined && !existing.external)
      throw new DavitError("already_exists", `network with name ${name} already exists`, {
        hint:
          existing.stack === undefined || existing.stack === spec.stack
            ? "use that network, or choose another name"
            : `choose another name: that network belongs to stack ${existing.stack}`,
      });
    const changeSet = new ChangeSet();
    const id = existing?.id ?? context.newId<"network">();
    const createdAtMs = existing?.createdAtMs ?? context.nowMs;
    const record = changeSet.replace("network", existing, { ...spec, id, createdAtMs });
    changeSet.addEvent(standardEvent("network.created", record));
    return changeSet.finish(record);
  };
}

/** Throws `in_use` while a service is on the network. */
export function removeNetwork(ref: string): Command<undefined> {
  return (state, { isConfined }) => {
    const network = findByNameOrId("network", state.network.values(), ref);
    const { name } = network;
    const members = [...state.service.values()]
      .filter((service) => specOf(state, service).template.networks.some((one) => one.network === name))
      .map((service) => (isConfined === true && service.stack !== network.stack ? undefined : service.name));
    if (members.length > 0)
      throw new DavitError(
        "in_use",
        `cannot remove network ${name}: it is used by ${[...new Set(members)]
          .map((one) => one ?? "another stack")
          .sort()
          .join(", ")}`,
        {
          hint: members.includes(undefined)
            ? "leave the network as it is, or ask an admin"
            : "first remove the network from those services, or remove them",
        },
      );
    const changeSet = new ChangeSet();
    changeSet.remove("network", network);
    changeSet.addEvent(standardEvent("network.removed", network));
    return changeSet.finish(undefined);
  };
}
