// Defines the commands for certificates and for a service's maintenance page. Certificates arrive already validated and
// encrypted, so their plain text never appears in the state, an event or the audit log. Pure.

import type { Certificate } from "../model/certificate.ts";
import { DavitError } from "../model/errors.ts";
import { certificateName, covers, hostProblem } from "../model/ingress.ts";
import { nearest } from "../model/nearest.ts";
import type { Service } from "../model/records.ts";
import type { ServiceSpec } from "../model/service-spec.ts";
import { type State, versionKey } from "../model/world.ts";
import { type Command, unchanged } from "./command.ts";
import { checkIndex, Draft } from "./draft.ts";
import { type Fault, invalid } from "./fault.ts";
import { resolveService } from "./resolve.ts";
import { type ServiceRef, serviceEvent } from "./services.ts";

const NAME = /^[a-z0-9][a-z0-9._-]{0,62}$/;

export type SealedCertificate = Pick<Certificate, "hosts" | "issuer" | "notBeforeMs" | "notAfterMs" | "sealedPem">;

/** Stores or replaces a user's certificate. If its name is a host name, it replaces that host's automatic certificate. */
export function putCertificate(name: string, sealed: SealedCertificate): Command<Certificate> {
  return (state) => {
    if (!NAME.test(name) && hostProblem(name) !== undefined)
      throw new DavitError("invalid_input", `cannot add certificate: '${name.slice(0, 80)}' is not a valid name`, {
        wayOut: "use a host name, or up to 63 characters of [a-z0-9._-]",
      });
    const before = state.certificate.get(name);
    const uses = routesWith(state, name).filter(({ host }) => !sealed.hosts.some((pattern) => covers(pattern, host)));
    const [first] = uses;
    if (first !== undefined)
      throw new DavitError(
        "conflict",
        `cannot add certificate ${name}: it does not cover ${first.host}, for which ${first.service} uses it`,
        {
          wayOut: `add a certificate for that host name; this one is for ${sealed.hosts.join(", ")}`,
        },
      );
    const record = { id: name, source: "own" as const, ...sealed };
    const draft = new Draft();
    if (before === undefined) draft.create("certificate", record);
    else draft.replace("certificate", before, record);
    const message = `certificate ${name} ${before === undefined ? "added" : "replaced"}: ${sealed.hosts.join(", ")}`;
    draft.event({ type: "certificate.added", subject: { kind: "certificate", id: name, name }, message });
    return draft.finish({ ...record, index: (before?.index ?? 0) + 1 });
  };
}

/** Deletes a user's certificate. Throws `in_use` while a route uses it. */
export function removeCertificate(name: string): Command<Certificate> {
  return (state) => {
    const record = find(state, "remove", name);
    const [use] = routesWith(state, name);
    if (record.source !== "own")
      throw new DavitError("conflict", `cannot remove certificate ${name}: davit manages it, for ingress routes`, {
        wayOut: "davit removes it with the last of these routes. To replace it now: davit certificate renew",
      });
    if (use !== undefined && use.isNamed)
      throw new DavitError("in_use", `cannot remove certificate ${name}: ${use.service} uses it for ${use.host}`, {
        wayOut: "change the route's tls first",
      });
    const draft = new Draft();
    draft.remove("certificate", record);
    const message = `certificate ${name} removed`;
    draft.event({ type: "certificate.removed", subject: { kind: "certificate", id: name, name }, message });
    return draft.finish(record);
  };
}

/** Requests an immediate renewal, even after failures. Throws `conflict` for a certificate that the user added. */
export function renewCertificate(name: string): Command<Certificate> {
  return (state) => {
    const record = find(state, "renew", name);
    if (record.source === "own")
      throw new DavitError("conflict", `cannot renew certificate ${name}: you added it yourself`, {
        wayOut: "add the new one under the same name: davit certificate add",
      });
    const draft = new Draft();
    draft.replace("certificate", record, { ...record, isAsked: true });
    const message = `certificate ${name}: renewal requested`;
    draft.event({ type: "certificate.asked", subject: { kind: "certificate", id: name, name }, message });
    return draft.finish({ ...record, isAsked: true, index: record.index + 1 });
  };
}

/** Turns the maintenance page of a service on or off. */
export function setMaintenance(input: ServiceRef & { readonly isOn: boolean }): Command<Service> {
  return (state, { nowMs }) => {
    const service = resolveService(state, input.ref);
    checkIndex(`${service.name} (maintenance)`, service, input.ifMatch);
    if ((service.maintenance === true) === input.isOn) return unchanged(service);
    const spec = state.serviceVersion.get(versionKey(service.id, service.version))?.spec;
    if (input.isOn && (spec?.ingress ?? []).length === 0)
      throw new DavitError("conflict", `cannot show a maintenance page for ${service.name}: it has no ingress route`, {
        wayOut: "add x-davit.ingress to the service, or scale it to 0",
      });
    const { maintenance: _maintenance, ...rest } = service;
    const draft = new Draft();
    const next = draft.replace("service", service, {
      ...rest,
      updatedAtMs: nowMs,
      ...(input.isOn ? { maintenance: true as const } : {}),
    });
    draft.event(serviceEvent("service.maintenance", next, input.isOn ? "on" : "off"));
    return draft.finish(next);
  };
}

/** Returns an error for each route whose certificate does not exist or does not cover its host. */
export function certificateFaults(specs: readonly ServiceSpec[], state: State): readonly Fault[] {
  return specs.flatMap(({ name, ingress = [] }) =>
    ingress.flatMap(({ host, path, tls }) => {
      if (typeof tls === "string") return [];
      const where = `ingress ${host}${path}`;
      const record = state.certificate.get(tls.certificate);
      if (record?.sealedPem === undefined) {
        const near = nearest(tls.certificate, state.certificate.keys());
        const hint = near === undefined ? "add it first: davit certificate add" : `did you mean ${near}?`;
        return [invalid(name, `${where}: there is no certificate '${tls.certificate}'; ${hint}`)];
      }
      return record.hosts.some((pattern) => covers(pattern, host))
        ? []
        : [invalid(name, `${where}: certificate ${tls.certificate} is for ${record.hosts.join(", ")}`)];
    }),
  );
}

type Use = { readonly service: string; readonly host: string; readonly isNamed: boolean };

function routesWith(state: State, name: string): readonly Use[] {
  return [...state.service.values()].flatMap((service) => {
    const spec = state.serviceVersion.get(versionKey(service.id, service.version))?.spec;
    return (spec?.ingress ?? [])
      .filter((route) => certificateName(route) === name)
      .map(({ host, tls }) => ({ service: service.name, host, isNamed: typeof tls !== "string" }));
  });
}

function find(state: State, verb: string, name: string): Certificate {
  const record = state.certificate.get(name);
  if (record !== undefined) return record;
  const near = nearest(name, state.certificate.keys());
  throw new DavitError("not_found", `there is no certificate '${name.slice(0, 80)}' to ${verb}`, {
    wayOut: near === undefined ? "list the certificates: davit certificate ls" : `did you mean ${near}?`,
  });
}
