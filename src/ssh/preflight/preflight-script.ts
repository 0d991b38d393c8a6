// Builds the preflight script, which collects facts about a host before it joins. Fills gather-facts.sh with
// the names and paths to check.

import {
  AGENT_BINARY,
  CONTROL_SOCKET,
  ISSUERS_FILE,
  NODE_FILE,
  AGENT_UNIT_NAME,
  UNIT_FILE,
  SSH_USER,
  USER_HOME,
} from "../base/paths.ts";
import { withVariables } from "../base/script.ts";
import { REFUSAL_PATTERN } from "../host-files/iptables.ts";
import gatherFactsScript from "./gather-facts.sh" with { type: "text" };
import { TOOL_PROGRAMS } from "./network-plan.ts";

/** The kernel modules whose availability is checked. */
const MODULES = ["overlay", "bridge", "veth", "nf_tables", "ip_tables", "vxlan", "br_netfilter", "wireguard"];

export const PREFLIGHT_SCRIPT = withVariables(gatherFactsScript, {
  MODULES: MODULES.join(" "),
  TOOLS: TOOL_PROGRAMS.join(" "),
  REFUSAL_PATTERN,
  DAVIT_USER: SSH_USER,
  AGENT_BINARY,
  CONTROL_SOCKET,
  ISSUERS_FILE,
  NODE_FILE,
  UNIT: AGENT_UNIT_NAME,
  UNIT_FILE,
  USER_HOME,
});
