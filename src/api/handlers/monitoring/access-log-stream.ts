// Streams the access log of a service's ingress routes, merged from all nodes that serve them. Without `follow` the lines are sorted by
// time; with it they are sent as they arrive. An unreachable node is reported as a `note` event.

import type { LogQuery } from "#contract/services/tasks.ts";
import { reasonOf } from "#core/base/errors.ts";
import { isOfflineEdgeNode, nodesAroundTasks } from "#core/facts/nodes/nodes.ts";
import type { Node, Service } from "#core/model/records.ts";
import { versionKey } from "#core/model/world.ts";
import type { TaskLogLine } from "../../backend/backend.ts";
import type { Actor } from "../../server/context.ts";
import type { ApiDependencies } from "../../server/dependencies.ts";
import { type EventSink, eventStream } from "../../server/event-stream.ts";

/**
 * Buffer limit for slow clients, the same as for task logs: nodes read logs from disk faster than a client may receive
 * them.
 */
const MAX_BUFFERED_BYTES = 16 * 1024 * 1024;

/** Returns the access log of one service as a stream of server-sent events. */
export function accessLogStream(deps: ApiDependencies, actor: Actor, service: Service, query: LogQuery): Response {
  return eventStream(deps, actor, (sink) => sendAccessLog(deps, actor, sink, service, query), MAX_BUFFERED_BYTES);
}

async function sendAccessLog(
  { backend, nodeStreamLimits }: ApiDependencies,
  actor: Actor,
  sink: EventSink,
  service: Service,
  query: LogQuery,
): Promise<void> {
  const { state } = backend.world();
  const routes = state.serviceVersion.get(versionKey(service.id, service.version))?.spec.ingress ?? [];
  if (!routes.some(({ accessLog }) => accessLog === true)) {
    const message =
      routes.length === 0
        ? `${service.name} has no ingress route, so there is no access log`
        : `no route of ${service.name} has an access log: set 'access_log: true' in the service's x-davit.ingress, and deploy again`;
    sink.send("note", { message });
    return;
  }
  const { follow = false, tail, since } = query;
  const options = { follow, ...(tail === undefined ? {} : { tail }), ...(since === undefined ? {} : { since }) };
  const send = (node: Node, { at, text, stream }: TaskLogLine): void =>
    sink.send("log", { task: service.name, node: node.name, stream, at, text });
  const collected: { readonly node: Node; readonly line: TaskLogLine }[] = [];
  const tasks = [...state.task.values()].filter(({ serviceId }) => serviceId === service.id);
  await Promise.all(
    nodesAroundTasks(state, tasks).map(async (node) => {
      if (isOfflineEdgeNode(backend.world(), node.id))
        return sink.send("note", { message: `${node.name}: no log: the node is offline` });
      const onLine = (line: TaskLogLine): void => {
        if (follow) send(node, line);
        else collected.push({ node, line });
      };
      let release = (): void => undefined;
      try {
        release = nodeStreamLimits.acquire(actor, node);
        await backend.accessLog(node.id, service.name, options, onLine, sink.signal);
      } catch (error) {
        sink.send("note", { message: `${node.name}: no log: ${reasonOf(error)}` });
      } finally {
        release();
      }
    }),
  );
  const sorted = collected.toSorted((a, b) => (a.line.at < b.line.at ? -1 : 1));
  const lastLines = tail === undefined ? sorted : sorted.slice(Math.max(0, sorted.length - tail));
  for (const { node, line } of lastLines) send(node, line);
}
