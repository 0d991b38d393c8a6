// Renders the deployments of a stack: who changed which services, and with what result. The user can roll back
// the newest deployment.

import type { VNode } from "preact";
import { shortImage } from "#client/units.ts";
import type { RolloutDetailView } from "#contract/services/rollouts.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import { canRollBack, type DeployedVersion, type Deployment, deploymentsOf } from "../../model/deployments.ts";
import type { Status } from "../../model/status.ts";
import { clusterStore, mayChange, useAsyncValue, useQuery } from "../data/live.ts";
import { callApi } from "../data/socket.ts";
import { useStore } from "../data/store.ts";
import {
  actorName,
  Badge,
  href,
  LoadingOrFailure,
  useShowMore,
  DateTime,
  titleOf,
  type WithChildren,
} from "./components.tsx";
import { type DialogAction, DialogActionButton } from "./dialog.tsx";
import { servicesKey } from "./routes.tsx";
import { Table } from "./table.tsx";

const INITIAL_DEPLOYMENT_COUNT = 10;
/** A browser tab may have only 64 open API calls, and a stack can have more services than that. */
const MAX_PARALLEL_CALLS = 16;

type DeploymentsProps = { readonly stack: string; readonly services: readonly ServiceView[] };

export function Deployments({ stack, services }: DeploymentsProps): VNode {
  const refreshKey = services.map(({ id, index, rolloutState, running }) => [id, index, rolloutState, running]).join();
  const { value, failure } = useAsyncValue(() => loadHistories(services), [refreshKey]);
  const [deployments, showMoreButton] = useShowMore(deploymentsOf(value ?? []), INITIAL_DEPLOYMENT_COUNT);
  if (value === undefined) return <LoadingOrFailure failure={failure} description="the deployments" />;
  return (
    <>
      {deployments.map((deployment, index) => (
        <DeploymentPanel key={deployment.createdAt} deployment={deployment} services={services}>
          {index === 0 && canRollBack(deployment) && mayChange({ stack }) && (
            <DialogActionButton action={rollBackStackAction(stack)} />
          )}
        </DeploymentPanel>
      ))}
      {showMoreButton}
      <p class="dim">davit keeps the last ten versions of each service. Scaling and removals appear under Events.</p>
    </>
  );
}

async function loadHistories(services: readonly ServiceView[]): Promise<readonly RolloutDetailView[]> {
  const histories: RolloutDetailView[] = [];
  for (let start = 0; start < services.length; start += MAX_PARALLEL_CALLS) {
    const batch = services.slice(start, start + MAX_PARALLEL_CALLS);
    histories.push(...(await Promise.all(batch.map(({ id }) => callApi("GET /v1/rollouts/{ref}", { ref: id })))));
  }
  return histories;
}

type PanelProps = { readonly deployment: Deployment; readonly services: readonly ServiceView[] } & WithChildren;

function DeploymentPanel({ deployment: { createdAt, by, source, versions }, services, children }: PanelProps): VNode {
  return (
    <article class="panel deployment" aria-label={`Deployment of ${createdAt}`}>
      <div class="row">
        <b>
          <DateTime at={createdAt} />
        </b>
        <span class="dim">
          {by && `by ${actorName(by)}`}
          {source && `, commit ${source.commit.slice(0, 8)} of ${source.author}`}
          {source?.hasLocalChanges === true && " with local changes"}
        </span>
        <span class="end">{children}</span>
      </div>
      <Table
        pluralNoun="changes"
        hideFilter
        rows={versions}
        keyOf={({ service, version }) => `${service} ${version}`}
        columns={{
          Service: ({ service }) => <a href={href("services", service, "versions")}>{titleOf("services", service)}</a>,
          Version: ({ version }) => version,
          State: (entry) => <Badge status={versionStatus(entry, services)} />,
          Change: (entry) => (
            <>
              {describeChange(entry)}
              {entry.version > 1 && !entry.stable && entry.outcome && <p class="dim">{entry.outcome.message}</p>}
            </>
          ),
        }}
      />
    </article>
  );
}

function describeChange({ version, image, changes, reason }: DeployedVersion): string {
  if (version > 1) return reason ?? changes.join(", ");
  return isServerlessFunction({ image }) ? "created" : `created with image ${shortImage(image)}`;
}

function versionStatus(
  { service: name, isCurrent, stable, running = 0 }: DeployedVersion,
  services: readonly ServiceView[],
): Status {
  if (!isCurrent && running > 0) return ["busy", "still runs"];
  if (!isCurrent) return stable ? ["quiet", "replaced"] : ["warn", "replaced, never ran well"];
  const { rolloutState, problem } = services.find((service) => service.name === name) ?? {};
  if (rolloutState === "paused" || rolloutState === "rollback_paused") return ["warn", "update paused"];
  if (problem !== undefined) return ["bad", "current, has a problem"];
  const isRollingOut = rolloutState === "trial" || rolloutState === "updating" || rolloutState === "rolling_back";
  return isRollingOut ? ["busy", "rolling out"] : ["good", "current"];
}

function rollBackStackAction(name: string): DialogAction {
  return {
    buttonLabel: "Roll back",
    subject: name,
    effectText:
      "The services of the last deployment return to their previous versions. Correct your Compose file too, or its next deployment applies the change again.",
    fields: <RollbackPlan name={name} />,
    run: () => callApi("POST /v1/stacks/{name}/rollback", { name }),
  };
}

/** Shows the plan of a dry run, and updates it if somebody changes a service meanwhile. */
function RollbackPlan({ name }: { readonly name: string }): VNode {
  const cluster = useStore(clusterStore);
  const refreshKey = cluster && servicesKey(cluster);
  const { value, failure } = useQuery("POST /v1/stacks/{name}/rollback", { name, dryRun: true }, refreshKey);
  if (value === undefined) return <LoadingOrFailure failure={failure} description="the plan" />;
  return (
    <>
      {value.steps.map(({ subject, description }) => (
        <p>
          <b>{subject.name}</b>: {description}
        </p>
      ))}
      {value.warnings.map((warning) => (
        <p class="notice warn">{warning}</p>
      ))}
    </>
  );
}
