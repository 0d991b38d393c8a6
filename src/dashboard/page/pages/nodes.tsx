// Renders nodes as a list, and as a page for one node with its graphs and tasks.

import type { VNode } from "preact";
import type { NodeView } from "#contract/nodes/nodes.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { sortedByName, type Cluster } from "../../model/cluster.ts";
import { nodeStatus } from "../../model/status.ts";
import {
  Badge,
  pluralize,
  DefinitionList,
  Heading,
  Link,
  NotFound,
  type PageProps,
} from "../components/components.tsx";
import { type DialogAction, DialogActionButton, type Plan } from "../components/dialog.tsx";
import { Graphs } from "../components/lazy-components.ts";
import { ADD_NODE_HINT } from "../components/node-cards.tsx";
import { Notices } from "../components/notices.tsx";
import { changedKeyValues, KeyValueFields } from "../components/pair-fields.tsx";
import { Table } from "../components/table.tsx";
import { clusterStore, isAdmin, isUnconfined } from "../data/live.ts";
import { callApi } from "../data/socket.ts";
import { TaskTable } from "./tasks.tsx";

const NODE_DETAILS: Readonly<Record<string, (node: NodeView) => string | undefined>> = {
  Address: ({ address, edge, gateway }) =>
    [address, edge && `in the site ${edge.site}`, gateway && `(gateway at ${gateway})`].filter(Boolean).join(" "),
  Reserved: ({ reservedByTasks: reserved, resources: total }) =>
    `${Number(reserved.cpus.toFixed(2))} of ${pluralize(total.cpus, "core")}, ${formatBytes(reserved.memoryBytes)} of ${formatBytes(total.memoryBytes)}`,
  "Free disk": ({ measured: metrics }) =>
    metrics && `${formatBytes(metrics.diskFreeBytes)} of ${formatBytes(metrics.diskTotalBytes)}`,
  Labels: ({ labels }) =>
    Object.entries(labels)
      .map((pair) => pair.join("="))
      .join(", "),
  Software: ({ agentVersion, engineVersion }) => `davit ${agentVersion}, Docker ${engineVersion}`,
};

export function Nodes({ cluster, name }: PageProps): VNode {
  const nodes = sortedByName(cluster.nodes.values());
  const selectedNode = nodes.find((node) => node.name === name);
  if (name !== "")
    return selectedNode === undefined ? (
      <NotFound description={`node ${name}`} />
    ) : (
      <NodePage cluster={cluster} node={selectedNode} />
    );
  return (
    <>
      <Heading title="Nodes" />
      <Notices cluster={cluster} page="nodes" />
      <Table
        pluralNoun="nodes"
        emptyHint={ADD_NODE_HINT}
        rows={nodes}
        keyOf={(node) => node.name}
        columns={{
          Node: (node) => <Link page="nodes" name={node.name} />,
          State: (node) => <Badge status={nodeStatus(node)} />,
          Tasks: (node) => node.tasks,
          ...NODE_DETAILS,
        }}
      />
    </>
  );
}

function NodePage({ cluster, node }: { readonly cluster: Cluster; readonly node: NodeView }): VNode {
  return (
    <>
      <Heading title={node.name} status={nodeStatus(node)}>
        <NodeButtons node={node} withStopActions />
      </Heading>
      <DefinitionList
        properties={Object.fromEntries(Object.entries(NODE_DETAILS).map(([term, format]) => [term, format(node)]))}
      />
      <Notices cluster={cluster} page="nodes" name={node.name} />
      {isUnconfined() && <Graphs kind="node" id={node.id} cores={node.resources.cpus} />}
      <h2>Tasks</h2>
      <TaskTable tasks={[...cluster.tasks.values()].filter(({ nodeId }) => nodeId === node.id)} />
    </>
  );
}

function confirmDeadAction({ id: ref, name }: NodeView): DialogAction {
  return {
    buttonLabel: "Confirm dead",
    subject: name,
    effectText:
      "davit stops waiting for this node and replaces its tasks. Make sure that the host is off: otherwise the tasks run twice, also those with on_lease_lost: stop.",
    run: () => callApi("POST /v1/nodes/{ref}/confirm-dead", { ref }),
  };
}

async function loadDrainPlan({ id: ref }: NodeView): Promise<Plan> {
  const dangers = await callApi("GET /v1/nodes/{ref}/dangers", { ref });
  const tasks = [...(clusterStore.value?.tasks.values() ?? [])].filter(
    ({ nodeId, desired, state }) => nodeId === ref && desired === "running" && state !== "complete",
  );
  const services = [...new Set(tasks.map(({ service }) => service))].sort().join(", ");
  const content = <p>{services === "" ? "It has no tasks." : `It has tasks of ${services}.`}</p>;
  return { content, dangers, terms: [services, dangers] };
}

/**
 * Renders a node's action buttons. `withStopActions` adds the actions that keep tasks off the node: pause, drain and
 * confirm dead. `proposedLabel` is prefilled in the labels dialog. The presence "silent" means that the node does not
 * respond but is not considered lost yet.
 */
export function NodeButtons({
  node,
  withStopActions = false,
  proposedLabel,
}: {
  readonly node: NodeView | undefined;
  readonly withStopActions?: boolean;
  readonly proposedLabel?: readonly [string, string] | undefined;
}): VNode | null {
  if (node === undefined || !isAdmin()) return null;
  const { id: ref, name: subject } = node;
  const labelsChange: DialogAction = {
    buttonLabel: proposedLabel === undefined ? "Change labels" : `Set label ${proposedLabel.join("=")}`,
    confirmLabel: "Save",
    subject,
    effectText: "Placement constraints of services choose nodes by these labels.",
    fields: <KeyValueFields values={node.labels} prefilledPair={proposedLabel} />,
    run: (field) => callApi("PATCH /v1/nodes/{ref}", { ref, body: { labels: changedKeyValues(field) } }),
  };
  const availabilityButton = (
    availability: NodeView["availability"],
    buttonLabel: string,
    effectText: string,
  ): VNode => (
    <DialogActionButton
      action={{
        buttonLabel,
        subject,
        effectText,
        ...(availability === "drain" && { loadPlan: () => loadDrainPlan(node) }),
        run: () => callApi("PATCH /v1/nodes/{ref}", { ref, body: { availability } }),
      }}
    />
  );
  const isActive = node.availability === "active" && node.presence !== "confirmed dead";
  return (
    <span class="row">
      <DialogActionButton action={labelsChange} />
      {withStopActions && (node.presence === "lost" || node.presence === "silent") && (
        <DialogActionButton action={confirmDeadAction(node)} />
      )}
      {isActive
        ? withStopActions && availabilityButton("pause", "Pause", "The node keeps its tasks and gets no new ones.")
        : availabilityButton("active", "Activate", "The node can get tasks again.")}
      {withStopActions &&
        node.availability !== "drain" &&
        availabilityButton("drain", "Drain", "The node gets no new tasks, and its tasks leave it. Its data stays.")}
    </span>
  );
}
