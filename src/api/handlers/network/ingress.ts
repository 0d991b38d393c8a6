// Handles the API endpoints for ingress routes, maintenance pages and certificates, and builds their views.

import type { CertificateView, IngressRouteView } from "#contract/network/ingress.ts";
import type * as contract from "#contract/network/ingress.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import type { IfMatch } from "#core/commands/base/change-set.ts";
import type { Command } from "#core/commands/base/command.ts";
import { ifUnchanged } from "#core/commands/base/if-match.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { setTrustedProxies } from "#core/commands/cluster/cluster-settings.ts";
import * as commands from "#core/commands/network/certificates.ts";
import { setMaintenance } from "#core/commands/services/maintenance.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { withheldRoutesOf } from "#core/facts/stacks/leaving-services.ts";
import type { Certificate } from "#core/model/network/certificate.ts";
import { certificateName, optionsOf, type TrustedProxies, routeKey } from "#core/model/network/ingress.ts";
import type { World } from "#core/model/world.ts";
import { type Handlers, mutate, requireStackAccess } from "../../server/bind.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { unservedRoutes } from "../../views/diagnosis/unserved-routes.ts";
import { certificateState, certificateView, certificateViews } from "../../views/network/certificate-views.ts";
import { waitForRoutes } from "../../views/services/route-propagation.ts";
import { serviceView, summarizeService, tasksByService } from "../../views/services/service-views.ts";
import { trafficHandlers } from "../monitoring/traffic.ts";

export function ingressHandlers(deps: ApiDependencies): Handlers<typeof contract> {
  const { backend } = deps;
  const toView = (record: Certificate): CertificateView =>
    certificateView(record, (name) => backend.renewalJitterOf(name));

  return {
    "GET /v1/ingress": () => ingressRouteViews(backend.world(), backend.nowMs()),
    "GET /v1/ingress/trust": () => trustedProxiesOf(backend.world()),
    "PUT /v1/ingress/trust": async ({ body, actor }) => {
      await mutate(deps, actor, "ingress.trust", setTrustedProxies(body));
      const laggingNodes = await waitForRoutes(deps);
      return { ...trustedProxiesOf(backend.world()), ...(laggingNodes.length > 0 && { laggingNodes }) };
    },
    ...trafficHandlers(deps),
    "POST /v1/services/{ref}/maintenance": async ({ params, body, actor, ifMatch }) => {
      const service = resolveService(backend.world().state, params.ref);
      requireStackAccess(deps, actor, "service.maintenance", service.stack);
      const command = setMaintenance({ ref: service.id, ifMatch, isOn: body.on });
      const { result } = await mutate(deps, actor, "service.maintenance", command);
      const laggingNodes = await waitForRoutes(deps, result.id);
      const world = backend.world();
      const tasks = [...world.state.task.values()].filter((task) => task.serviceId === result.id);
      const view = serviceView(world, backend.nowMs(), summarizeService(world, result, tasks));
      return laggingNodes.length === 0 ? view : { ...view, laggingNodes };
    },
    "GET /v1/certificates": () => certificateViews(deps),
    "GET /v1/authority": () => {
      const record = backend.world().state.authority.get("internal");
      if (record === undefined)
        throw new DavitError("not_found", "the cluster has no internal CA yet", {
          hint: "davit creates it for the first route with 'tls: internal'",
        });
      return { certificatePem: record.certificatePem, notAfter: new Date(record.notAfterMs).toISOString() };
    },
    ...certificateWriteHandlers(deps, toView),
  };
}

function trustedProxiesOf({ state }: World): TrustedProxies {
  return clusterOf(state).trustedProxies ?? { addresses: [], proxyProtocol: false };
}

function certificateWriteHandlers(deps: ApiDependencies, toView: (record: Certificate) => CertificateView) {
  const withPrecondition = <Result>(
    name: string,
    ifMatch: IfMatch | undefined,
    command: Command<Result>,
  ): Command<Result> => ifUnchanged(`certificate ${name}`, ifMatch, (state) => state.certificate.get(name), command);
  return {
    "PUT /v1/certificates/{name}": async ({ params: { name }, body, actor, ifMatch }) => {
      const encrypted = deps.backend.encryptCertificate(name, body.certificatePem, body.keyPem);
      const command = withPrecondition(name, ifMatch, commands.putCertificate(name, encrypted));
      return toView((await mutate(deps, actor, "certificate.add", command)).result);
    },
    "DELETE /v1/certificates/{name}": async ({ params: { name }, actor, ifMatch }) => {
      await mutate(deps, actor, "certificate.rm", withPrecondition(name, ifMatch, commands.removeCertificate(name)));
      return undefined;
    },
    "POST /v1/certificates/{name}/renew": async ({ params: { name }, actor, ifMatch }) => {
      const command = withPrecondition(name, ifMatch, commands.renewCertificate(name));
      return toView((await mutate(deps, actor, "certificate.renew", command)).result);
    },
  } satisfies Partial<Handlers<typeof contract>>;
}

/**
 * Returns all ingress routes, sorted by host, then path. `trouble` is the last error in obtaining the route's
 * certificate.
 */
function ingressRouteViews(world: World, nowMs: number): readonly IngressRouteView[] {
  const { state } = world;
  const tasks = tasksByService(world);
  const leaving = [...state.service.values()].filter((service) => service.leaving !== undefined);
  const views = [...state.service.values()].flatMap((service) => {
    const summary = summarizeService(world, service, tasks.get(service.id) ?? []);
    const withheld = withheldRoutesOf(state, service, leaving);
    const ingress = (summary.version.spec.ingress ?? []).filter((route) => !withheld.has(routeKey(route)));
    if (ingress.length === 0) return [];
    const reasons = new Map(unservedRoutes(world, summary).map(({ route, reason }) => [route, reason]));
    const outage = summary.healthy.length === 0 ? serviceView(world, nowMs, summary).problem?.reason : undefined;
    return ingress.map((route): IngressRouteView => {
      const { host, path, port, tls } = route;
      const name = certificateName(route);
      const certificate = name === undefined ? undefined : state.certificate.get(name);
      return {
        host,
        path,
        service: service.name,
        port,
        tls: typeof tls === "string" ? tls : `certificate ${tls.certificate}`,
        ...optionalField("certificate", name === undefined ? undefined : certificateState(certificate)),
        ...optionalField("trouble", certificate?.lastError),
        ...optionalField("problem", reasons.get(`${host}${path}`) ?? outage),
        options: Object.keys(optionsOf(route)).sort(),
        maintenance: service.maintenance === true,
      };
    });
  });
  return views.sort((a, b) => (`${a.host}${a.path}` < `${b.host}${b.path}` ? -1 : 1));
}
