// Converts the environment variables of a container. Variables that the user marks as secret are moved into a Secret of
// the service. Pure.

import type { ServiceContext } from "../base/context.ts";
import type { Manifest, ManifestValue } from "../base/manifest.ts";
import { expandVariable, placeholdersIn } from "./placeholders.ts";
import { addSecretNote, SECRET_KEY, secretName } from "./secrets.ts";

const VALID_NAME = /^[-._A-Za-z][-._A-Za-z0-9]*$/;

export type Environment = { readonly env: readonly ManifestValue[]; readonly secret: Manifest | undefined };

export function environmentOf(context: ServiceContext): Environment {
  const { spec, options, addNote, labels } = context;
  const variables = Object.entries(spec.template.container.env).sort(([a], [b]) => (a < b ? -1 : 1));
  const { secretEnv = [] } = spec.template.container;
  const names = [...variables.map(([name]) => name), ...secretEnv.map(({ variable }) => variable)];
  const invalidNames = names.filter((name) => !VALID_NAME.test(name)).map((name) => `'${name}'`);
  if (invalidNames.length > 0)
    addNote(
      "environment",
      `${invalidNames.join(", ")}: not valid as the name of a variable in Kubernetes`,
      "use letters, digits and . _ -",
    );
  const validVariables = variables.filter(([name]) => VALID_NAME.test(name));
  const envSecretName = `${context.name}-env`;
  const secretVariables = validVariables.filter(([name]) => options.secretEnv.includes(name));
  // Helper variables hold the values of placeholders, such as the pod's name. Other variables refer to them.
  const helperVariables = new Map<string, ManifestValue>();
  const env = validVariables.map(([name, value]): ManifestValue => {
    if (options.secretEnv.includes(name)) {
      noteUnsupportedPlaceholders(context, name, placeholdersIn(value));
      return { name, valueFrom: { secretKeyRef: { name: envSecretName, key: name } } };
    }
    const expanded = expandVariable(value, spec.name);
    noteUnsupportedPlaceholders(context, name, expanded.unsupported);
    for (const variable of expanded.helpers) helperVariables.set(JSON.stringify(variable), variable);
    return { name, ...expanded.source };
  });
  for (const { variable, secret } of secretEnv) {
    addSecretNote(context, secret);
    const secretKeyRef = { name: secretName(secret), key: SECRET_KEY };
    if (VALID_NAME.test(variable)) env.push({ name: variable, valueFrom: { secretKeyRef } });
  }
  if (secretVariables.length === 0) return { env: [...helperVariables.values(), ...env], secret: undefined };
  const metadata = { name: envSecretName, labels };
  const stringData = Object.fromEntries(secretVariables);
  return {
    env: [...helperVariables.values(), ...env],
    secret: { apiVersion: "v1", kind: "Secret", metadata, type: "Opaque", stringData },
  };
}

function noteUnsupportedPlaceholders({ addNote }: ServiceContext, name: string, placeholders: readonly string[]): void {
  if (placeholders.length > 0)
    addNote(
      "environment",
      `${name}: ${[...new Set(placeholders)].join(", ")} is not filled in`,
      "use only the placeholders Node.Hostname, Service.Name, Task.ID and Task.Name, and none of them in a Secret",
    );
}
