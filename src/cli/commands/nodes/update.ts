// Defines `davit node update`.

import { buildCommand } from "@stricli/core";
import type { DavitClient } from "#client/types.ts";
import { NODE_ROLES } from "#contract/base/constants.ts";
import type { NodePatch, NodeView } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { type MeshEndpoint, parseMeshEndpoint } from "#core/model/network/mesh-endpoint.ts";
import type { SshAddress } from "#core/model/records.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { repeatableFlag, stringFlag } from "../../base/flags.ts";
import { NODE_REF } from "../../base/refs.ts";
import { describeEdgeNode, LINK_FLAGS, type LinkFlags, linkPatchOf } from "./edge-flags.ts";

type UpdateFlags = LinkFlags & {
  readonly address?: string;
  readonly hostKey?: string;
  readonly name?: string;
  readonly role?: NonNullable<NodePatch["role"]>;
  readonly endpoint?: string;
  readonly generic?: readonly string[];
  readonly gateway?: string;
  readonly force?: boolean;
  readonly site?: string;
};

/** davit node update NODE --address host[:port] --endpoint host[:port] --name NAME --generic gpu=2 */
export const nodeUpdate = buildCommand<UpdateFlags, [string], CliContext>({
  docs: { brief: "change a node's address, host key, endpoint, name, role, generic resources or edge settings" },
  parameters: {
    positional: NODE_REF,
    flags: {
      address: stringFlag("HOST[:PORT]", "new SSH address of the node"),
      hostKey: stringFlag(
        "SHA256:…",
        "accept the new SSH host key with this fingerprint, as ssh-keygen -lf prints it on the host",
      ),
      name: stringFlag("NAME", "its new name"),
      role: {
        kind: "enum",
        values: NODE_ROLES,
        optional: true,
        brief: "the value of node.role in placement constraints; it has no other effect",
      },
      endpoint: stringFlag(
        "HOST[:PORT]",
        "address that other nodes use to reach this node, for example behind NAT; 'none' resets it",
      ),
      generic: repeatableFlag(
        "KIND=N|KIND=ID,ID|KIND-",
        "a generic resource that services can reserve: a number (gpu=2) or IDs (gpu=ID,ID); 'gpu-' removes it",
      ),
      gateway: stringFlag(
        "HOST[:PORT]",
        "make it a gateway, which edge nodes reach at this public address and UDP port; 'none' undoes it",
      ),
      force: { kind: "boolean", optional: true, brief: "change a gateway even if an edge node has reached no other" },
      site: stringFlag("SITE", "an edge node's new site"),
      ...LINK_FLAGS,
    },
  },
  async func(flags, ref) {
    if (flags.force !== undefined && flags.gateway === undefined)
      throw new DavitError("invalid_input", "--force works only together with --gateway");
    if (Object.values(flags).every((flag) => flag === undefined))
      throw new DavitError(
        "invalid_input",
        "nothing to change: give --address, --host-key, --endpoint, --name, --role, --generic, --gateway, --site, --lease or --bandwidth",
      );
    const patch: NodePatch = {
      ...optionalField("name", flags.name),
      ...optionalField("role", flags.role),
      ...optionalField("hostKeyFingerprint", flags.hostKey),
      ...(flags.generic === undefined ? {} : { generic: parseGenericResources(flags.generic) }),
      ...(flags.endpoint === undefined ? {} : { meshEndpoint: parseEndpointOrNone(flags.endpoint) }),
      ...(flags.gateway === undefined ? {} : { gateway: parseEndpointOrNone(flags.gateway) }),
      ...(flags.force === true ? { force: true } : {}),
      ...optionalField("site", flags.site),
      ...linkPatchOf(flags),
    };
    const address = flags.address === undefined ? undefined : await parseAddress(flags.address);
    const client = await this.client();
    const addressField = address && { address: await withSshPort(client, ref, address) };
    const node = await client("PATCH /v1/nodes/{ref}", { ref, body: { ...patch, ...addressField } });
    for (const line of describeChanges(flags, node)) printResult(this, line);
    if (flags.address !== undefined && flags.hostKey === undefined)
      printInfo(
        this,
        node.edge === undefined
          ? "davit has not tried this address yet; `davit node ls` shows whether the node connects"
          : `only the other nodes of its site use this address; \`davit node check ${node.name}\` tests it`,
      );
  },
});

/** The default port is 22. An edge node keeps its port, at which the coordinator reaches it through the mesh. */
async function withSshPort(client: DavitClient, ref: string, { host, port }: MeshEndpoint): Promise<SshAddress> {
  if (port !== undefined) return { host, port };
  const { edge, address } = await client("GET /v1/nodes/{ref}", { ref });
  return { host, port: (edge && parseMeshEndpoint(address).port) ?? 22 };
}

/** Describes the settings that the flags name, as the node has them now. */
function describeChanges(flags: UpdateFlags, node: NodeView): readonly string[] {
  const has = (...names: readonly (keyof UpdateFlags)[]): boolean => names.some((name) => flags[name] !== undefined);
  const { name, edge } = node;
  const callers = edge === undefined ? "other nodes" : "the other nodes of its site";
  return [
    has("address", "hostKey", "name", "generic") && describeHost(node, flags.hostKey),
    has("endpoint") && `${callers} reach ${name} at ${node.meshEndpoint}`,
    has("site", "lease", "bandwidth") && edge !== undefined && describeEdgeNode(name, edge),
    has("gateway") && describeGateway(node),
    has("role") && describeRole(node),
  ].filter((line) => line !== false);
}

function describeHost(node: NodeView, hostKey: string | undefined): string {
  const generic = Object.entries(node.resources.generic).map(
    ([kind, amount]) => `${kind}=${node.genericIds?.[kind]?.join(",") ?? amount}`,
  );
  return `${node.name} is at ${node.address}${hostKey === undefined ? "" : `, with the host key ${hostKey}`}${generic.length === 0 ? "" : ` and has ${generic.join(" ")}`}`;
}

function parseEndpointOrNone(text: string): MeshEndpoint | null {
  return text === "none" ? null : parseMeshEndpoint(text);
}

function describeGateway({ name, gateway }: NodeView): string {
  return gateway === undefined
    ? `${name} is not a gateway`
    : `${name} is a gateway at ${gateway}. Its SSH port and the mesh's UDP port must be open there; davit has not tried that`;
}

function describeRole({ name, role, isDefaultManager }: NodeView): string {
  if (role === "manager") return `${name} is a manager, and no longer meets node.role == worker`;
  if (isDefaultManager === true) return `${name} is a worker, and also counts as a manager until you promote a node`;
  return `${name} is a worker`;
}

/**
 * Parses generic resources: "gpu=2" is a count, "gpu=GPU-1,GPU-2" is a list of IDs, and "gpu-" becomes null, which
 * removes the resource.
 */
function parseGenericResources(texts: readonly string[]): NonNullable<NodePatch["generic"]> {
  const changes: Record<string, number | readonly string[] | null> = {};
  for (const text of texts) {
    const match = /^([^=]+)=(.+)$/.exec(text) ?? /^([^=]+)-$/.exec(text);
    if (match?.[1] === undefined)
      throw new DavitError(
        "invalid_input",
        `'${text}' is not a generic resource: write gpu=2, gpu=ID,ID, or gpu- to remove it`,
      );
    const [, kind, value] = match;
    if (value === undefined) changes[kind] = null;
    else changes[kind] = /^\d{1,6}$/.test(value) ? Number(value) : value.split(",");
  }
  return changes;
}

async function parseAddress(text: string): Promise<MeshEndpoint> {
  const { parseTarget } = await import("#ssh/config/resolve.ts");
  const { host, port, user } = parseTarget(text);
  if (user !== undefined)
    throw new DavitError(
      "invalid_input",
      `'${text}': the SSH user is always 'davit' after the join; give the address alone`,
    );
  return port === undefined ? { host } : { host, port };
}
