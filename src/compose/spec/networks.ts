// Reads the top-level `networks` of a Compose file and the networks that each service joins. Pure.

import type { ContainerSpec, NetworkAttachment, NetworkSpec } from "#core/model/services/service-spec.ts";
import { get, type MapNode, type SourceLocation, nonNull } from "../tree/node.ts";
import { readExternal } from "../values/external.ts";
import { nonExtensionEntries, type ComposeReader } from "../values/reader.ts";
import { checkFixedAddresses } from "./fixed-addresses.ts";

const MODES = ["host", "none", "bridge", "default"] as const;

/**
 * Returns the networks by key, including the default network and any network in the `network_mode` of an active
 * service.
 */
export function readNetworks(
  reader: ComposeReader,
  root: MapNode,
  stack: string,
  activeServices: readonly (readonly [string, MapNode])[],
): ReadonlyMap<string, NetworkSpec> {
  const networks = new Map<string, NetworkSpec>([
    ["default", { name: `${stack}_default`, stack, driver: "davit", internal: false, labels: {}, external: false }],
  ]);
  for (const [key, { keyAt, node }] of nonExtensionEntries(reader.map(get(root, "networks"), "networks"))) {
    const path = `networks.${key}`;
    const map = reader.section(node, path, "networks.*");
    const { external, name } = readExternal(reader, map, path);
    const driver = reader.text(get(map, "driver"), `${path}.driver`) ?? "davit";
    if (!["davit", "overlay", "bridge", "default", ""].includes(driver))
      reader.reportProblem(keyAt, `${path}.driver`, `'${driver}' is not supported: remove it to use davit's network`);
    networks.set(key, {
      name: name ?? (external ? key : `${stack}_${key}`),
      stack,
      driver: "davit",
      internal: reader.bool(get(map, "internal"), `${path}.internal`) ?? false,
      labels: reader.textMap(get(map, "labels"), `${path}.labels`),
      external,
    });
  }
  for (const [key, map] of activeServices) {
    const network = networkNamedByMode(map);
    if (network === undefined || networks.has(network)) continue;
    const declaredNetwork = [...networks.values()].find(({ name }) => name === network);
    if (declaredNetwork === undefined)
      reader.reportWarning(
        get(map, "network_mode")?.at ?? map.at,
        `services.${key}.network_mode`,
        `'${network}' is not a mode, so davit treats it as a network of another stack; the modes are ${MODES.join(", ")}`,
      );
    networks.set(
      network,
      declaredNetwork ?? { name: network, stack, driver: "davit", internal: false, labels: {}, external: true },
    );
  }
  checkFixedAddresses(reader, root, activeServices);
  return networks;
}

/**
 * Reads the `networks` key of a service. Without that key, the service joins the default network. `nameOf` returns the
 * full name of a declared network.
 */
export function readAttachments(
  reader: ComposeReader,
  service: MapNode,
  path: string,
  nameOf: (key: string) => string | undefined,
  declaredKeys: () => Iterable<string>,
): readonly NetworkAttachment[] {
  const modeNetwork = networkNamedByMode(service);
  if (modeNetwork !== undefined) return toAttachments(nameOf(modeNetwork), []);
  const node = get(service, "networks");
  if (node === undefined || nonNull(node) === undefined) return toAttachments(nameOf("default"), []);
  const entries =
    node.kind === "map"
      ? [...node.entries].map(([key, entry]) => ({ key, at: entry.keyAt, value: entry.node }))
      : reader.list(node, path).map((item) => ({ key: reader.text(item, path) ?? "", at: item.at, value: undefined }));
  const attachments = entries.flatMap(({ key, at, value }) => {
    const name = nameOf(key);
    if (name === undefined)
      return (
        reader.reportProblem(
          at,
          path,
          `network '${key}' is not declared under networks: at the top level${reader.didYouMean(key, declaredKeys())}`,
        ) ?? []
      );
    const map = reader.section(value, `${path}.${key}`, "services.*.networks.*");
    return toAttachments(name, reader.textList(get(map, "aliases"), `${path}.${key}.aliases`));
  });
  return attachments.sort((a, b) => (a.network < b.network ? -1 : 1));
}

function toAttachments(network: string | undefined, aliases: readonly string[]): NetworkAttachment[] {
  return network === undefined ? [] : [{ network, aliases: [...new Set(aliases)].sort() }];
}

/** Returns the network that `network_mode` names, if any. The service then joins only that network. */
function networkNamedByMode(service: MapNode): string | undefined {
  const node = get(service, "network_mode");
  const text = node?.kind === "scalar" ? node.text : "";
  return /^[a-zA-Z0-9][\w.-]*$/.test(text) && !MODES.some((mode) => mode === text) ? text : undefined;
}

/** Returns the NAME of `network_mode: service:NAME`. */
export function mainServiceKeyOf(service: MapNode): string | undefined {
  const node = get(service, "network_mode");
  return node?.kind === "scalar" ? /^service:(.*)$/s.exec(node.text)?.[1] : undefined;
}

/** Reads `network_mode`. Undefined means the default: the container gets its own address on the node's bridge. */
export function readNetworkMode(reader: ComposeReader, service: MapNode, path: string): ContainerSpec["networkMode"] {
  const node = get(service, "network_mode");
  const text = reader.text(node, `${path}.network_mode`);
  if (node === undefined || text === undefined) return undefined;
  if (text.startsWith("container:"))
    return reader.reportProblem(
      node.at,
      `${path}.network_mode`,
      `'${text}' is not supported, because davit names the containers itself: write service:NAME`,
    );
  const locationOf = (key: string): SourceLocation => service.entries.get(key)?.keyAt ?? node.at;
  const mainKey = mainServiceKeyOf(service);
  if (mainKey !== undefined) {
    for (const key of ["networks", "ports"].filter((name) => nonNull(get(service, name)) !== undefined))
      reader.reportProblem(
        locationOf(key),
        `${path}.${key}`,
        `cannot be combined with network_mode: ${text}. Move it to ${mainKey}`,
      );
    return "service";
  }
  const mode = networkNamedByMode(service) ?? reader.oneOf(node, `${path}.network_mode`, MODES);
  if (mode === undefined || mode === "bridge" || mode === "default") return undefined;
  if (nonNull(get(service, "networks")) !== undefined)
    reader.reportProblem(locationOf("networks"), `${path}.networks`, `cannot be combined with network_mode: ${mode}`);
  if (mode !== "host" && mode !== "none") return undefined;
  if (nonNull(get(service, "ports")) !== undefined)
    reader.reportWarning(
      locationOf("ports"),
      `${path}.ports`,
      `has no effect with network_mode: ${mode}${mode === "host" ? ", where the container listens on the node's own ports" : ""}`,
    );
  return mode;
}
