// Defines the command that shows or hides a service's maintenance page.

import { DavitError } from "../../base/errors.ts";
import type { Service } from "../../model/records.ts";
import { versionKey } from "../../model/world.ts";
import { checkRecordVersion, type Unindexed } from "../base/change-set.ts";
import { type Command, unchanged } from "../base/command.ts";
import { resolveService } from "../base/resolve.ts";
import { replaceService, type ServiceRef } from "./services.ts";

/** Turns the maintenance page of a service on or off. */
export function setMaintenance(input: ServiceRef & { readonly isOn: boolean }): Command<Service> {
  return (state, { nowMs }) => {
    const service = resolveService(state, input.ref);
    checkRecordVersion(`${service.name} (maintenance)`, service, input.ifMatch);
    if ((service.maintenance === true) === input.isOn) return unchanged(service);
    const spec = state.serviceVersion.get(versionKey(service.id, service.version))?.spec;
    if (input.isOn && (spec?.ingress ?? []).length === 0)
      throw new DavitError("conflict", `cannot show a maintenance page for ${service.name}: it has no ingress route`, {
        hint: "add x-davit.ingress to the service, or scale it to 0",
      });
    const { maintenance: _maintenance, ...rest } = service;
    const next: Unindexed<"service"> = {
      ...rest,
      updatedAtMs: nowMs,
      ...(input.isOn ? { maintenance: true as const } : {}),
    };
    return replaceService(service, next, "service.maintenance", input.isOn ? "on" : "off");
  };
}
