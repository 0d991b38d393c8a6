// Redacts a service specification for viewers. The values of environment variables are hidden, because they are often
// passwords; their names stay visible. Pure.

import type { Hook, ServiceSpec } from "../core/model/service-spec.ts";

/** The placeholder for a redacted value. */
export const HIDDEN = "********";

export function withoutValues(spec: ServiceSpec): ServiceSpec {
  const { template } = spec;
  const { container } = template;
  const { postStart, preStop } = container;
  const hidden = {
    ...container,
    env: withoutTexts(container.env),
    ...(postStart === undefined ? {} : { postStart: postStart.map(hiddenHook) }),
    ...(preStop === undefined ? {} : { preStop: preStop.map(hiddenHook) }),
  };
  return { ...spec, template: { ...template, container: hidden } };
}

function hiddenHook(hook: Hook): Hook {
  return { ...hook, env: withoutTexts(hook.env) };
}

function withoutTexts(env: Hook["env"]): Hook["env"] {
  return Object.fromEntries(Object.keys(env).map((name) => [name, HIDDEN]));
}
