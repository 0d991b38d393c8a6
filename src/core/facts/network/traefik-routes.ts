// Translates Traefik's container labels into a line of `x-davit.ingress`, for a service that no Traefik
// sees. What has no translation is named, because a route without its middleware may lack its password. Pure.

import type { Labels } from "../../model/services/service-spec.ts";

const HOST = "`[a-z0-9.-]+`";
/** One alternative of a rule: hosts, and perhaps a prefix of the path. */
const ALTERNATIVE = new RegExp(`^Host\\((${HOST}(?:,${HOST})*)\\)(?:&&PathPrefix\\(\`(/[\\w./~-]*)\`\\))?$`, "i");

/** A deployment refuses this value, so that a pasted route does not open what a middleware has protected. */
const USERS_PLACEHOLDER = '["NAME:HASH"]';

/** Returns undefined if no router can be translated. */
export function ingressLineOf(labels: Labels): string | undefined {
  const settings = new Map(Object.entries(labels).map(([key, value]) => [key.toLowerCase(), value]));
  const keys = [...settings.keys()].sort();
  const routes = new Map<string, string>();
  const untranslated = keys.filter((key) =>
    /^traefik\.((tcp|udp)\.routers\.|.*\.(middlewares|server\.scheme)$)/.test(key),
  );
  for (const key of keys.filter((one) => /^traefik\.http\.routers\.[^.]+\.rule$/.test(one))) {
    const router = key.slice(0, -".rule".length);
    const targets = targetsOf(settings.get(key) ?? "");
    if (targets.length === 0) untranslated.push(key);
    const hasTls =
      keys.some((one) => one.startsWith(`${router}.tls`) && settings.get(one) !== "false") ||
      /secure|https/.test(settings.get(`${router}.entrypoints`) ?? "");
    const port = portOf(settings, settings.get(`${router}.service`));
    const guard = mayRestrictAccess(settings, router) ? `, users: ${USERS_PLACEHOLDER}` : "";
    for (const target of targets)
      if (guard !== "" || !routes.has(target) || (hasTls && !routes.get(target)?.includes(USERS_PLACEHOLDER)))
        routes.set(target, `{${target}, port: ${port}${hasTls ? "" : ", tls: off"}${guard}}`);
  }
  if (routes.size === 0) return undefined;
  const note = untranslated.length === 0 ? "" : ` (this leaves out ${untranslated.join(", ")})`;
  return `x-davit: {ingress: [${[...routes.values()].join(", ")}]}${note}`;
}

/** A middleware that is defined elsewhere is judged by its name. */
function mayRestrictAccess(settings: ReadonlyMap<string, string>, router: string): boolean {
  const names = settings.get(`${router}.middlewares`)?.toLowerCase().split(",") ?? [];
  return names.some((name) => {
    const prefix = `traefik.http.middlewares.${name.trim().replace(/@.*/, "")}.`;
    const kind = settings
      .keys()
      .find((key) => key.startsWith(prefix))
      ?.slice(prefix.length)
      .split(".")[0];
    return !/redirect|compress|gzip|headers|prefix|ratelimit|retry|buffering/.test(kind ?? name);
  });
}

function targetsOf(rule: string): readonly string[] {
  const matches = rule
    .replaceAll(/\s/g, "")
    .split("||")
    .map((part) => ALTERNATIVE.exec(part));
  if (matches.includes(null)) return [];
  return matches.flatMap((match) => {
    const [, hosts = "", path] = match ?? [];
    return hosts
      .replaceAll("`", "")
      .split(",")
      .map((host) => `host: ${host.toLowerCase()}${path ? `, path: ${path}` : ""}`);
  });
}

/** Without a label, Traefik takes the port from the image, which is not known here. */
function portOf(settings: ReadonlyMap<string, string>, service: string | undefined): string {
  const prefix = `traefik.http.services.${service === undefined ? "" : `${service.toLowerCase().replace(/@.*/, "")}.`}`;
  const entry = settings.entries().find(([key]) => key.startsWith(prefix) && key.endsWith(".loadbalancer.server.port"));
  return /^\d+$/.exec(entry?.[1] ?? "")?.[0] ?? "PORT";
}
