// Combines the endpoints of all contract modules, and derives the request and response types of each route.

import type { z } from "@hono/zod-openapi";
import * as access from "./access/access.ts";
import * as dashboard from "./access/dashboard.ts";
import * as grants from "./access/grants.ts";
import * as limits from "./access/limits.ts";
import * as secrets from "./access/secrets.ts";
import type { AnyEndpoint, ParamsOf } from "./base/endpoint.ts";
import type { Infer } from "./base/infer.ts";
import * as clusterBackups from "./cluster/backups.ts";
import * as standby from "./cluster/standby.ts";
import * as system from "./cluster/system.ts";
import * as watch from "./cluster/watch.ts";
import * as logRetention from "./monitoring/log-retention.ts";
import * as notifications from "./monitoring/notifications.ts";
import * as status from "./monitoring/status.ts";
import * as usage from "./monitoring/usage.ts";
import * as ingress from "./network/ingress.ts";
import * as ipv6 from "./network/ipv6.ts";
import * as networks from "./network/networks.ts";
import * as nodes from "./nodes/nodes.ts";
import * as configs from "./services/configs.ts";
import * as dataRollbacks from "./services/data-rollbacks.ts";
import * as images from "./services/images.ts";
import * as jobs from "./services/jobs.ts";
import * as rollouts from "./services/rollouts.ts";
import * as services from "./services/services.ts";
import * as stackExport from "./services/stack-export.ts";
import * as stackRestores from "./services/stack-restores.ts";
import * as stacks from "./services/stacks.ts";
import * as taskStreams from "./services/task-streams.ts";
import * as tasks from "./services/tasks.ts";
import * as backups from "./volumes/backups.ts";
import * as volumes from "./volumes/volumes.ts";

const CONTRACT = {
  ...system,
  ...status,
  ...nodes,
  ...standby,
  ...services,
  ...jobs,
  ...rollouts,
  ...tasks,
  ...taskStreams,
  ...logRetention,
  ...ipv6,
  ...limits,
  ...stacks,
  ...stackExport,
  ...dataRollbacks,
  ...stackRestores,
  ...access,
  ...grants,
  ...images,
  ...ingress,
  ...dashboard,
  ...volumes,
  ...backups,
  ...clusterBackups,
  ...networks,
  ...secrets,
  ...configs,
  ...notifications,
  ...usage,
  ...watch,
};
export type Contract = typeof CONTRACT;

/** All endpoints, by name. */
export const ENDPOINTS: ReadonlyMap<string, AnyEndpoint> = new Map(
  Object.entries<object>(CONTRACT).filter((entry): entry is [string, AnyEndpoint] => "route" in entry[1]),
);

/** All endpoints, by route, such as "GET /v1/nodes". */
export type Api = {
  readonly [
    Name in keyof Contract as Contract[Name] extends AnyEndpoint ? Contract[Name]["route"] : never
  ]: Contract[Name];
};
/** The routes that respond with JSON. Only endpoints with another response format set `sends`. */
export type JsonRoute = { [R in keyof Api]: Api[R]["sends"] extends undefined ? R : never }[keyof Api];
/** The input of a route: its path and query parameters in one object, and its body. */
export type RouteInput<R extends keyof Api> = ParamsOf<R> & QueryOf<Infer<Api[R]["query"]>> & BodyOf<Api[R]["body"]>;
type QueryOf<Query> = string extends keyof Query ? unknown : Query;
type BodyOf<Body> = Body extends z.ZodType ? { readonly body: Infer<Body> } : unknown;
/** The response type of a route. */
export type ResponseOf<R extends keyof Api> = Infer<Api[R]["answer"]>;
