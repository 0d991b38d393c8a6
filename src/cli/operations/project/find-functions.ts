// Finds the services that are functions (TypeScript files that davit runs as services), each with its scheduled job and
// its URLs.

import type { DavitClient } from "#client/types.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { DavitError } from "#core/base/errors.ts";
import { functionStackName, isServerlessFunction, SCHEDULED_SUFFIX } from "#core/model/functions/function.ts";
import { isJobMode } from "#core/model/services/service-spec.ts";

export type FunctionView = {
  /** The name given to `davit function deploy`. For a function from a Compose file, the full service name. */
  readonly name: string;
  readonly service: ServiceView;
  readonly job?: ServiceView;
  readonly urls: readonly string[];
};

export async function listFunctions(client: DavitClient): Promise<readonly FunctionView[]> {
  const [services, routes] = await Promise.all([client("GET /v1/services"), client("GET /v1/ingress")]);
  const functionServices = services.filter(isServerlessFunction);
  const views = functionServices.map((service): FunctionView => {
    const shortName = service.name.slice(`${service.stack}_`.length);
    const job = functionServices.find(
      ({ name, mode }) => name === `${service.name}${SCHEDULED_SUFFIX}` && isJobMode(mode),
    );
    const urls = routes
      .filter((route) => route.service === service.name)
      .map(({ tls, host, path }) => `${tls === "off" ? "http" : "https"}://${host}${path}`);
    return {
      name: service.stack === functionStackName(shortName) ? shortName : service.name,
      service,
      ...(job === undefined ? {} : { job }),
      urls,
    };
  });
  return views.filter(({ service }) => !views.some(({ job }) => job === service));
}

/** Finds a function by its name or its service name. Throws `not_found`. */
export function findFunction(functions: readonly FunctionView[], ref: string): FunctionView {
  const found = functions.find(({ name, service }) => name === ref || service.name === ref);
  if (found !== undefined) return found;
  throw new DavitError("not_found", `there is no function '${ref}'`, {
    hint: "list the functions: `davit function ls`",
  });
}

export function servicesOf({ service, job }: FunctionView): readonly ServiceView[] {
  return job === undefined ? [service] : [service, job];
}
