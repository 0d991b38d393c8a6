// Defines `davit site ls` and `davit site update`. A site has no record of its own: it consists of the edge nodes that
// name it.

import { buildCommand } from "@stricli/core";
import { formatDuration } from "#client/units.ts";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { formatBandwidth } from "#core/base/bandwidth.ts";
import { DavitError } from "#core/base/errors.ts";
import { MAIN_SITE } from "#core/facts/nodes/sites.ts";
import { type CliContext, type Commands, JSON_FLAG, printJson, printResult } from "../../base/context.ts";
import { renderTable, tableWidth } from "../../render/table.ts";
import { describeEdgeNode, LINK_FLAGS, type LinkFlags, linkPatchOf } from "./edge-flags.ts";

type Site = { readonly name: string; readonly nodes: readonly NodeView[] };

/** Groups the nodes by site. The main site comes first. */
function sitesOf(nodes: readonly NodeView[]): readonly Site[] {
  const edgeSites = [...new Set(nodes.flatMap(({ edge }) => edge?.site ?? []))].sort();
  return [MAIN_SITE, ...edgeSites].map((name) => ({
    name,
    nodes: nodes.filter(({ edge }) => (edge?.site ?? MAIN_SITE) === name),
  }));
}

/** Returns the gateways of the main site, or those that every node of an edge site has reached. */
function gatewaysOfSite({ name, nodes }: Site, allNodes: readonly NodeView[]): readonly string[] {
  const withState = (gateway: string): string => {
    const { presence = "ready" } = allNodes.find((node) => node.name === gateway) ?? {};
    return presence === "ready" ? gateway : `${gateway} (${presence})`;
  };
  if (name === MAIN_SITE)
    return nodes.flatMap((node) => (node.gateway ? `${withState(node.name)} at ${node.gateway}` : []));
  const [first = [], ...others] = nodes.map(({ edge }) => edge?.gateways ?? []);
  return first.filter((gateway) => others.every((gateways) => gateways.includes(gateway))).map(withState);
}

function siteRow(site: Site, allNodes: readonly NodeView[]): readonly string[] {
  const { name, nodes } = site;
  const settings = nodes.flatMap(({ edge }) => edge ?? []);
  const distinct = (texts: readonly string[]): string => [...new Set(texts)].join(", ") || "-";
  return [
    name,
    `${nodes.filter(({ presence }) => presence === "ready").length} of ${nodes.length}`,
    distinct(settings.map(({ leaseMs }) => formatDuration(leaseMs))),
    distinct(settings.map(({ bitsPerSecond }) => (bitsPerSecond ? formatBandwidth(bitsPerSecond) : "unlimited"))),
    distinct(gatewaysOfSite(site, allNodes)),
    distinct(nodes.map((node) => node.name)),
  ];
}

const siteLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the sites, with their nodes and the gateways that these have reached" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const nodes = await client("GET /v1/nodes");
    const sites = sitesOf(nodes);
    if (json) return printJson(this, sites);
    const rows = sites.map((site) => siteRow(site, nodes));
    printResult(
      this,
      renderTable(["SITE", "READY", "LEASE", "BANDWIDTH", "GATEWAYS", "NODES"], rows, tableWidth(this)),
    );
  },
});

const siteUpdate = buildCommand<LinkFlags, [string], CliContext>({
  docs: { brief: "change the lease or bandwidth of each edge node of a site" },
  parameters: {
    positional: { kind: "tuple", parameters: [{ brief: "the site's name", placeholder: "SITE", parse: String }] },
    flags: LINK_FLAGS,
  },
  async func(flags, name) {
    const body = linkPatchOf(flags);
    if (Object.keys(body).length === 0)
      throw new DavitError("invalid_input", "nothing to change: give --lease or --bandwidth");
    const client = await this.client();
    const nodes = (await client("GET /v1/nodes")).filter(({ edge }) => edge?.site === name);
    if (nodes.length === 0)
      throw new DavitError("not_found", `no edge node is in a site named ${name}`, { hint: "see `davit site ls`" });
    for (const { id } of nodes) {
      const node = await client("PATCH /v1/nodes/{ref}", { ref: id, body });
      if (node.edge !== undefined) printResult(this, describeEdgeNode(node.name, node.edge));
    }
  },
});

export const SITE_COMMANDS: Commands = { ls: siteLs, update: siteUpdate };
