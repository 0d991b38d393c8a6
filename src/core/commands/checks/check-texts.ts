// Rejects line breaks and other control characters in values that are written into a file on a node. Otherwise a DNS
// search domain, for example, could add a line to resolv.conf. Validating Compose files is not enough, because clients
// can send any text directly to the API. Pure.

import type { NetworkSpec, ServiceSpec } from "../../model/services/service-spec.ts";
import { type ValidationError, validationError } from "./validation-error.ts";

/** Matches any control character except a tab. */
const CONTROL_CHARACTER = /[^\P{Cc}\t]/u;

/** Returns the errors in a service's text values, each named by its Compose key. */
export function validateTexts({ name, template }: ServiceSpec): readonly ValidationError[] {
  const { container, networks } = template;
  const { hostname, domainname, runtime } = container;
  const texts: Readonly<Record<string, readonly (string | undefined)[] | undefined>> = {
    hostname: [hostname],
    domainname: [domainname],
    dns: runtime.dns,
    dns_search: runtime.dnsSearch,
    dns_opt: runtime.dnsOptions,
    extra_hosts: runtime.extraHosts,
    "a name in environment": Object.keys(container.env),
    "networks.aliases": networks.flatMap(({ aliases }) => aliases),
  };
  return Object.entries(texts).flatMap(([key, values = []]) =>
    values.some((value) => value !== undefined && CONTROL_CHARACTER.test(value))
      ? [validationError(name, `${key}: has a line break or another control character in it`)]
      : [],
  );
}

/** Network names must fit on one line, because they appear in tables and events. */
export function validateNetworkNames(networks: readonly NetworkSpec[]): readonly ValidationError[] {
  return networks
    .filter(({ name }) => name === "" || name.length > 255 || CONTROL_CHARACTER.test(name))
    .map(({ name }) =>
      validationError(`networks.${name.slice(0, 60)}`, "is not a network name: 1–255 characters on one line"),
    );
}
