// Renders nodes as cards, as a list, and as a page for one node with its graphs and tasks.

import type { VNode } from "preact";
import { bytes } from "../../cli/render/units.ts";
import type { NodeView } from "../../contract/nodes.ts";
import { byName, type Cluster } from "../model/cluster.ts";
import { nodeStatus } from "../model/status.ts";
import { type Change, ChangeButton } from "./dialog.tsx";
import { Graphs } from "./lazy-parts.ts";
import { isAdmin, usageStore } from "./live.ts";
import { Notices } from "./notices.tsx";
import { changedPairs, Pairs } from "./pairs.tsx";
import { Badge, Bar, count, Facts, Heading, href, Link, Missing, type PageProps, percent } from "./parts.tsx";
import { ask } from "./socket.ts";
import { Table } from "./table.tsx";
import { TaskTable } from "./tasks.tsx";

const ADD_ONE = "Add one with davit node add root@HOST.";
const NEARLY_FULL = 0.9;

export function NodeCards({ cluster }: { readonly cluster: Cluster }): VNode {
  if (cluster.nodes.size === 0) return <p class="empty">There are no nodes. {ADD_ONE}</p>;
  return (
    <div class="grid">
      {byName(cluster.nodes.values()).map((node) => (
        <NodeCard key={node.id} node={node} />
      ))}
    </div>
  );
}

function NodeCard({ node }: { readonly node: NodeView }): VNode {
  const status = nodeStatus(node);
  const used = usageStore.value?.nodes.find(({ id }) => id === node.id);
  const unmeasured = usageStore.value?.missing.find((each) => each.node === node.name);
  const gauge = (name: string, fraction: number, of: string): VNode => (
    <span class={`gauge ${fraction > NEARLY_FULL ? "warn" : "busy"}`}>
      {name}
      <Bar fraction={fraction} />
      <span>
        {percent(fraction)} <span class="dim">of {of}</span>
      </span>
    </span>
  );
  return (
    <a class={`card ${status[0]}`} href={href("nodes", node.name)}>
      <span class="row apart">
        <b>{node.name}</b>
        <Badge status={status} />
      </span>
      <span class="dim cut">
        {count(node.tasks, "task")} · {node.address}
      </span>
      {node.presence === "ready" && unmeasured && <span class="dim">Not measured: {unmeasured.reason}</span>}
      {used?.cpuCores !== undefined && gauge("CPU", Math.min(1, used.cpuCores / used.cpus), count(used.cpus, "core"))}
      {used?.memoryBytes !== undefined &&
        gauge("Memory", used.memoryBytes / used.memoryTotalBytes, bytes(used.memoryTotalBytes))}
    </a>
  );
}

const FACTS: Readonly<Record<string, (node: NodeView) => string | undefined>> = {
  Address: ({ address }) => address,
  Reserved: ({ reservedByTasks: taken, resources: all }) =>
    `${Number(taken.cpus.toFixed(2))} of ${count(all.cpus, "core")}, ${bytes(taken.memoryBytes)} of ${bytes(all.memoryBytes)}`,
  "Free disk": ({ measured }) => measured && `${bytes(measured.diskFreeBytes)} of ${bytes(measured.diskTotalBytes)}`,
  Labels: ({ labels }) =>
    Object.entries(labels)
      .map((pair) => pair.join("="))
      .join(", "),
  Software: ({ agentVersion, engineVersion }) => `davit ${agentVersion}, Docker ${engineVersion}`,
};

export function Nodes({ cluster, name }: PageProps): VNode {
  const nodes = byName(cluster.nodes.values());
  const named = nodes.find((node) => node.name === name);
  if (name !== "")
    return named === undefined ? <Missing what={`node ${name}`} /> : <NodePage cluster={cluster} node={named} />;
  return (
    <>
      <Heading title="Nodes" />
      <Notices cluster={cluster} page="nodes" />
      <Table
        of="nodes"
        hint={ADD_ONE}
        rows={nodes}
        keyOf={(node) => node.name}
        columns={{
          Node: (node) => <Link page="nodes" name={node.name} />,
          State: (node) => <Badge status={nodeStatus(node)} />,
          Tasks: (node) => node.tasks,
          ...FACTS,
        }}
      />
    </>
  );
}

function NodePage({ cluster, node }: { readonly cluster: Cluster; readonly node: NodeView }): VNode {
  return (
    <>
      <Heading title={node.name} status={nodeStatus(node)}>
        <NodeButtons node={node} withStops />
      </Heading>
      <Facts facts={Object.fromEntries(Object.entries(FACTS).map(([term, of]) => [term, of(node)]))} />
      <Notices cluster={cluster} page="nodes" name={node.name} />
      <Graphs kind="node" id={node.id} cores={node.resources.cpus} />
      <h2>Tasks</h2>
      <TaskTable tasks={[...cluster.tasks.values()].filter(({ nodeId }) => nodeId === node.id)} />
    </>
  );
}

function confirmDead({ id: ref, name }: NodeView): Change {
  return {
    verb: "Confirm dead",
    subject: name,
    effect:
      "davit stops waiting for this node and replaces its tasks. Make sure that the host is off: otherwise they run twice.",
    run: () => ask("POST /v1/nodes/{ref}/confirm-dead", { ref }),
  };
}

/**
 * `withStopActions` adds the actions that keep tasks off the node: pause, drain and confirm dead. `proposedLabel` is
 * prefilled in the labels dialog.
 */
export function NodeButtons({
  node,
  withStops = false,
  lacks,
}: {
  readonly node: NodeView | undefined;
  readonly withStops?: boolean;
  readonly lacks?: readonly [string, string] | undefined;
}): VNode | null {
  if (node === undefined || !isAdmin()) return null;
  const { id: ref, name: subject } = node;
  const labels: Change = {
    verb: lacks === undefined ? "Change labels" : `Set label ${lacks.join("=")}`,
    confirm: "Save",
    subject,
    effect: "Placement constraints of services choose nodes by these labels.",
    fields: <Pairs values={node.labels} proposed={lacks} />,
    run: (field) => ask("PATCH /v1/nodes/{ref}", { ref, body: { labels: changedPairs(field) } }),
  };
  const to = (availability: NodeView["availability"], verb: string, effect: string): VNode => (
    <ChangeButton
      change={{ verb, subject, effect, run: () => ask("PATCH /v1/nodes/{ref}", { ref, body: { availability } }) }}
    />
  );
  const isActive = node.availability === "active" && node.presence !== "confirmed dead";
  return (
    <span class="row">
      <ChangeButton change={labels} />
      {withStops && (node.presence === "lost" || node.presence === "silent") && (
        <ChangeButton change={confirmDead(node)} />
      )}
      {isActive
        ? withStops && to("pause", "Pause", "The node keeps its tasks and gets no new ones.")
        : to("active", "Activate", "The node can get tasks again.")}
      {withStops &&
        node.availability !== "drain" &&
        to(
          "drain",
          "Drain",
          "Its tasks move to other nodes. Those that fit nowhere else stop, such as tasks with local data.",
        )}
    </span>
  );
}
