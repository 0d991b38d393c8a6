// Finds the known pitfalls of a project's packages that its deployment would run into. It only reads files.

import { readFileSync } from "node:fs";
import { relative } from "node:path";
import { FILE_VARIABLES } from "#core/model/functions/function-files.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { listSources } from "./build-age.ts";
import { type Pitfall, PITFALLS } from "./frameworks.ts";
import { readManifest } from "./packages.ts";

export function pitfallWarnings(root: string, spec: ServiceSpec): readonly string[] {
  const route = spec.ingress?.find(({ redirectTo }) => redirectTo === undefined);
  if (route === undefined) return [];
  const origin = `${route.tls === "off" ? "http" : "https"}://${route.host}`;
  try {
    const { dependencies = {} } = readManifest(root);
    return PITFALLS.filter((row) => row.packages.some((name) => name in dependencies) && appliesTo(spec, row)).flatMap(
      ({ whenSource, warning }) => {
        const file = whenSource === undefined ? "" : findSource(root, whenSource);
        return file === undefined ? [] : warning.replace("ORIGIN", origin).replace("FILE", () => file);
      },
    );
  } catch {
    // A file that is read only for a warning must not fail the deployment.
    return [];
  }
}

function appliesTo(spec: ServiceSpec, { whenWhole, whenSpread, whenUnset = [] }: Pitfall): boolean {
  const { env, secretEnv = [] } = spec.template.container;
  if (whenWhole === true && !(FILE_VARIABLES.start in env)) return false;
  if (whenSpread === true && !isSpread(spec)) return false;
  return !whenUnset.some((name) => name in env || secretEnv.some(({ variable }) => variable === name));
}

function isSpread({ mode, autoscale, ingress = [] }: ServiceSpec): boolean {
  const hasSeveralTasks = mode.kind !== "replicated" || (autoscale?.max ?? mode.replicas) > 1;
  return hasSeveralTasks && !ingress.some(({ sticky }) => sticky);
}

function findSource(root: string, { path, text }: NonNullable<Pitfall["whenSource"]>): string | undefined {
  const file = listSources(root).find((each) => path.test(each) && text.test(readFileSync(each, "utf8")));
  return file && relative(root, file);
}
