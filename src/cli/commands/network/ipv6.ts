// Defines the `davit ipv6` commands, which show and set whether the cluster answers clients over IPv6.

import { buildCommand } from "@stricli/core";
import type { Ipv6View } from "#contract/network/ipv6.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printJson, printResult } from "../../base/context.ts";

type Flags = { readonly json: boolean };

const enable = buildCommand<Flags, [], CliContext>({
  docs: {
    brief: "let the ingress and published ports answer on the hosts' IPv6 addresses",
    fullDescription:
      "Lets the ingress and published ports answer on the hosts' IPv6 addresses. Ports with a host address, such as 127.0.0.1:5432:5432, stay as they are. Check first that your firewalls and the routes' deny lists also cover IPv6.",
  },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    printIpv6(this, await client("PUT /v1/ipv6", { body: { enabled: true } }), json);
  },
});

const disable = buildCommand<Flags, [], CliContext>({
  docs: { brief: "let the ingress and published ports answer over IPv4 only" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    printIpv6(this, await client("PUT /v1/ipv6", { body: { enabled: false } }), json);
    const names = (await client("GET /v1/nodes"))
      .filter(({ meshEndpoint }) => meshEndpoint.startsWith("["))
      .map(({ name }) => name);
    if (names.length > 0)
      printInfo(
        this,
        `warning: nodes that have only IPv6 now serve no clients. These have an IPv6 address in the cluster: ${names.join(", ")}`,
      );
  },
});

const status = buildCommand<Flags, [], CliContext>({
  docs: { brief: "show whether IPv6 is on" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    printIpv6(this, await client("GET /v1/ipv6"), json);
  },
});

function printIpv6(context: CliContext, view: Ipv6View, asJson: boolean): void {
  if (asJson) return printJson(context, view);
  if (!view.enabled) return printResult(context, "IPv6 is off for the ingress and published ports");
  printResult(context, "IPv6 is on for the ingress and published ports, on hosts that have an IPv6 address");
  if (view.olderNodes.length > 0)
    printInfo(
      context,
      `warning: the agent on ${view.olderNodes.join(", ")} is too old for IPv6: run \`davit upgrade\``,
    );
}

export const IPV6_COMMANDS: Commands = { enable, disable, status };
