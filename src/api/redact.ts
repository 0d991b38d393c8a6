// Redacts a service specification for viewers. The values of environment variables are hidden, because they are often
// passwords; their names stay visible. Pure.

import type { Hook, ServiceSpec } from "../core/model/service-spec.ts";

/** The placeholder for a redacted value. */
export const REDACTED = "********";

export function redactSpec(spec: ServiceSpec): ServiceSpec {
  const { template } = spec;
  const { container } = template;
  const { postStart, preStop } = container;
  const redacted = {
    ...container,
    env: redactEnv(container.env),
    ...(postStart === undefined ? {} : { postStart: postStart.map(redactHook) }),
    ...(preStop === undefined ? {} : { preStop: preStop.map(redactHook) }),
  };
  return { ...spec, template: { ...template, container: redacted } };
}

function redactHook(hook: Hook): Hook {
  return { ...hook, env: redactEnv(hook.env) };
}

function redactEnv(env: Hook["env"]): Hook["env"] {
  return Object.fromEntries(Object.keys(env).map((name) => [name, REDACTED]));
}
