// Handles the Docker API's requests about the server itself: ping, version and info.

import { TASK_HISTORY_LIMIT } from "#core/model/records.ts";
import type { Handlers } from "./handler.ts";
import { toSwarmNode } from "./views.ts";

/** Docker 29 refuses servers before 1.44. Older clients lower the version by themselves. */
export const API_VERSION = "1.50";
const MIN_API_VERSION = "1.24";

export const SYSTEM_HANDLERS: Handlers = {
  "GET /_ping": () => new Response("OK"),
  "HEAD /_ping": () => new Response(null),
  "GET /version": async ({ client }) => {
    const { version } = await client("GET /v1/version");
    const details = { ApiVersion: API_VERSION, MinAPIVersion: MIN_API_VERSION, Os: "linux" };
    const Components = [{ Name: "davit", Version: version, Details: details }];
    return Response.json({ Platform: { Name: "davit" }, Version: version, ...details, Components });
  },
  "GET /info": async ({ client, cluster, nowMs }) => {
    const [{ version, clusterId, addressPool }, nodes] = await Promise.all([
      client("GET /v1/version"),
      cluster.nodes(),
    ]);
    const managers = nodes.map(toSwarmNode).filter(({ Spec }) => Spec.Role === "manager");
    const [self] = [...managers, ...nodes.filter(({ isDefaultManager }) => isDefaultManager).map(toSwarmNode)];
    const sum = (amount: "cpus" | "memoryBytes"): number =>
      Math.round(nodes.reduce((total, { resources }) => total + resources[amount], 0));
    return Response.json({
      ID: clusterId,
      Name: "davit",
      ServerVersion: version,
      OperatingSystem: "davit",
      OSType: "linux",
      NCPU: sum("cpus"),
      MemTotal: sum("memoryBytes"),
      SystemTime: new Date(nowMs()).toISOString(),
      Swarm: {
        // `docker node inspect self` uses this ID. This server runs in davit's CLI and is not a node, so it reports the
        // first manager: most users of Swarm run docker on a manager.
        NodeID: self?.ID ?? "",
        NodeAddr: self?.Status.Addr ?? "",
        LocalNodeState: "active",
        ControlAvailable: true,
        Error: "",
        Nodes: nodes.length,
        Managers: managers.length,
        Cluster: {
          ID: clusterId,
          Spec: { Orchestration: { TaskHistoryRetentionLimit: TASK_HISTORY_LIMIT } },
          DefaultAddrPool: [addressPool],
          SubnetSize: 24,
        },
      },
      Warnings: ["This server is a davit cluster. The fields about containers, images and Raft do not apply."],
    });
  },
};
