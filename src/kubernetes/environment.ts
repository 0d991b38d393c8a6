// Converts the environment variables of a container. Variables that the user marks as secret are moved into a Secret of
// the service. Pure.

import type { ServiceContext } from "./context.ts";
import type { Manifest, Value } from "./manifest.ts";
import { fillVariable, placeholdersIn } from "./placeholders.ts";
import { noteSecret, SECRET_KEY, secretName } from "./secrets.ts";

const NAME = /^[-._A-Za-z][-._A-Za-z0-9]*$/;

export type Environment = { readonly env: readonly Value[]; readonly secret: Manifest | undefined };

export function environmentOf(context: ServiceContext): Environment {
  const { spec, options, note, labels } = context;
  const given = Object.entries(spec.template.container.env).sort(([a], [b]) => (a < b ? -1 : 1));
  const { secretEnv = [] } = spec.template.container;
  const names = [...given.map(([name]) => name), ...secretEnv.map(({ variable }) => variable)];
  const refused = names.filter((name) => !NAME.test(name)).map((name) => `'${name}'`);
  if (refused.length > 0)
    note(
      "environment",
      `${refused.join(", ")}: not valid as the name of a variable in Kubernetes`,
      "use letters, digits and . _ -",
    );
  const legal = given.filter(([name]) => NAME.test(name));
  const ownSecret = `${context.name}-env`;
  const hidden = legal.filter(([name]) => options.secretEnv.includes(name));
  const before = new Map<string, Value>();
  const env = legal.map(([name, value]): Value => {
    if (options.secretEnv.includes(name)) {
      noteLost(context, name, placeholdersIn(value));
      return { name, valueFrom: { secretKeyRef: { name: ownSecret, key: name } } };
    }
    const filled = fillVariable(value, spec.name);
    noteLost(context, name, filled.lost);
    for (const variable of filled.before) before.set(JSON.stringify(variable), variable);
    return { name, ...filled.source };
  });
  for (const { variable, secret } of secretEnv) {
    noteSecret(context, secret);
    const secretKeyRef = { name: secretName(secret), key: SECRET_KEY };
    if (NAME.test(variable)) env.push({ name: variable, valueFrom: { secretKeyRef } });
  }
  if (hidden.length === 0) return { env: [...before.values(), ...env], secret: undefined };
  const metadata = { name: ownSecret, labels };
  const stringData = Object.fromEntries(hidden);
  return {
    env: [...before.values(), ...env],
    secret: { apiVersion: "v1", kind: "Secret", metadata, type: "Opaque", stringData },
  };
}

function noteLost({ note }: ServiceContext, name: string, lost: readonly string[]): void {
  if (lost.length > 0)
    note(
      "environment",
      `${name}: ${[...new Set(lost)].join(", ")} is not filled in`,
      "use only Node.Hostname, Service.Name, Task.ID and Task.Name, and none of them in a Secret",
    );
}
