// Makes one Compose file of those that a stack's services come from, and says where it differs from what runs, and what
// its user must supply. Pure.

import { parse } from "yaml";
import { renderYaml } from "#compose/render.ts";
import type { ComposeFile } from "#contract/services/service-spec.ts";
import type { ExportedService, StackExportView } from "#contract/services/stack-export.ts";
import { deepEqual } from "#core/base/canonical.ts";
import { quoteWord } from "#core/base/shell-word.ts";

type Mapping = Readonly<Record<string, unknown>>;

export type CombinedFile = Pick<ComposeFile, "text" | "configFiles" | "labelFiles" | "privateFiles"> & {
  readonly warnings: readonly string[];
  /** What the user must supply, one line for each. */
  readonly needs: readonly string[];
  /** The keys of the services without `image`, for which Docker Compose chooses the name. */
  readonly servicesWithoutImage: readonly string[];
  readonly builtServices: readonly string[];
};

const SHARED_SECTIONS = ["networks", "volumes", "configs", "secrets"];

export function combineFiles({ files, services }: Pick<StackExportView, "files" | "services">): CombinedFile {
  const roots = files.map(({ text }) => mappingOf(parse(text)));
  const [main = {}] = roots;
  const definitionOf = ({ key, file = 0 }: ExportedService): unknown => mappingOf(roots[file]?.["services"])[key];
  const others = services.filter((one) => !deepEqual(definitionOf(one), mappingOf(main["services"])[one.key]));
  const sections = SHARED_SECTIONS.flatMap((section) => {
    const entries = roots.toReversed().flatMap((root) => Object.entries(mappingOf(root[section])));
    return entries.length === 0 ? [] : [[section, Object.fromEntries(entries)] as const];
  });
  const definitions = {
    ...mappingOf(main["services"]),
    ...Object.fromEntries(others.map((one) => [one.key, definitionOf(one)])),
  };
  const root = { ...main, services: definitions, ...Object.fromEntries(sections) };
  const all = <Value>(read: (file: ComposeFile) => readonly Value[]): readonly Value[] => [
    ...new Set(files.toReversed().flatMap(read)),
  ];
  return {
    text: files.length === 1 ? (files[0]?.text ?? "") : renderYaml(root),
    configFiles: Object.fromEntries(all(({ configFiles }) => Object.entries(configFiles))),
    labelFiles: Object.fromEntries(all(({ labelFiles }) => Object.entries(labelFiles))),
    privateFiles: all(({ privateFiles }) => privateFiles),
    servicesWithoutImage: Object.keys(definitions).filter((key) => !mappingOf(definitions[key])["image"]),
    builtServices: Object.keys(definitions).filter((key) => mappingOf(definitions[key])["build"]),
    warnings: [
      ...services.flatMap((service) => serviceWarnings(service, mappingOf(definitions[service.key]))),
      ...undeployedWarnings(definitions, services),
      ...conflictWarnings(roots),
      ...all(({ conflictingVariables }) => conflictingVariables).map(
        (name) => `the variable ${name} had several values in the included files, and now has one: rename its uses`,
      ),
    ],
    needs: [
      ...listed("the variables", all(({ variables }) => variables).toSorted()),
      ...services.flatMap((service) => envFileNeeds(service, mappingOf(definitions[service.key]))),
      ...Object.entries(mappingOf(mappingOf(root)["secrets"])).map(([key, one]) => secretNeed(key, mappingOf(one))),
      ...profileNeeds(definitions, services),
    ],
  };
}

function serviceWarnings({ key, file, changes }: ExportedService, definition: Mapping): readonly string[] {
  if (file === undefined) return [`${key} was deployed without a kept Compose file, so this one may lack it or differ`];
  const kind = ["function", "program"].find((one) => mappingOf(definition["x-davit"])[one] !== undefined);
  return [
    ...(changes.length === 0 ? [] : [`${key} has changed since it was deployed from the file: ${changes.join(", ")}`]),
    ...(kind === undefined ? [] : [`${key} is a ${kind}: the export lacks its files, and only davit can run it`]),
  ];
}

function undeployedWarnings(definitions: Mapping, services: readonly ExportedService[]): readonly string[] {
  return Object.keys(definitions)
    .filter((key) => !key.startsWith("x-") && !services.some((one) => one.key === key))
    .filter((key) => itemsOf(mappingOf(definitions[key])["profiles"]).length === 0)
    .map((key) => `${key} is in the file, but is not deployed`);
}

function conflictWarnings([main, ...others]: readonly Mapping[]): readonly string[] {
  const paths = SHARED_SECTIONS.flatMap((section) =>
    Object.entries(mappingOf(main?.[section])).flatMap(([key, entry]) =>
      others.some((root) => key in mappingOf(root[section]) && !deepEqual(mappingOf(root[section])[key], entry))
        ? `${section}.${key}`
        : [],
    ),
  );
  return paths.map((path) => `the services come from several files, and these differ in ${path}: check it`);
}

function envFileNeeds({ key, variables }: ExportedService, definition: Mapping): readonly string[] {
  const paths = itemsOf(definition["env_file"]).map((item) => String(mappingOf(item)["path"] ?? item));
  if (paths.length === 0) return [];
  const { environment } = definition;
  const own = Array.isArray(environment)
    ? environment.map((item) => String(item).split("=")[0])
    : Object.keys(mappingOf(environment));
  const names = variables.filter((name) => !own.includes(name));
  return [`the env_file of ${key}, ${paths.join(" and ")}${names.length === 0 ? "" : `, with ${names.join(", ")}`}`];
}

function secretNeed(key: string, { file, environment, external }: Mapping): string {
  if (typeof file === "string") return `the secret ${key}, in the file ${file}`;
  if (typeof environment === "string") return `the secret ${key}, in the variable ${environment}`;
  return `the secret ${key}, ${external ? "which is external" : "from its x-davit.command"}; Docker Compose needs a 'file' for it`;
}

function profileNeeds(definitions: Mapping, services: readonly ExportedService[]): readonly string[] {
  const profiles = services.flatMap(({ key }) => itemsOf(mappingOf(definitions[key])["profiles"]).slice(0, 1));
  return profiles.length === 0 ? [] : [`the variable COMPOSE_PROFILES=${quoteWord([...new Set(profiles)].join(","))}`];
}

function listed(label: string, names: readonly string[]): readonly string[] {
  return names.length === 0 ? [] : [`${label} ${names.join(", ")}, in .env`];
}

function mappingOf(value: unknown): Mapping {
  return typeof value === "object" && value !== null && !Array.isArray(value) ? (value as Mapping) : {};
}

function itemsOf(value: unknown): readonly unknown[] {
  return value === undefined || value === null ? [] : [value].flat();
}
