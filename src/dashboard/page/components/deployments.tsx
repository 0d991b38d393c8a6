// Renders the deployments of a stack: who changed which services, and with what result. The user can roll back
// to the last good one.

import type { VNode } from "preact";
import { describeOutcome, describeRollback, describeVersions } from "#client/deployments.ts";
import { shortImage } from "#client/units.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { DeployedServiceView, DeploymentView } from "#contract/services/stacks.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import { mayChange, useQuery } from "../data/live.ts";
import { callApi } from "../data/socket.ts";
import { actorName, Badge, href, LoadingOrFailure, DateTime, titleOf, type WithChildren } from "./components.tsx";
import { type DialogAction, DialogActionButton, type Plan } from "./dialog.tsx";
import { Table } from "./table.tsx";

const OUTCOME_TONES = { running: "busy", succeeded: "good", failed: "bad", replaced: "quiet" } as const;

type DeploymentsProps = { readonly stack: string; readonly services: readonly ServiceView[] };

export function Deployments({ stack, services }: DeploymentsProps): VNode {
  const refreshKey = services
    .map(({ id, index, rolloutState, running, problem }) => [id, index, rolloutState, running, problem?.reason])
    .join();
  const { value, failure } = useQuery("GET /v1/stacks/{name}/deployments", { name: stack }, refreshKey);
  if (value === undefined) return <LoadingOrFailure failure={failure} description="the deployments" />;
  const canRollBack = value.some((one) => one.isRollbackTarget);
  return (
    <>
      {value.map((deployment, index) => (
        <DeploymentPanel key={deployment.number} deployment={deployment} services={services}>
          {index === 0 && canRollBack && mayChange({ stack }) && (
            <DialogActionButton action={rollBackStackAction(stack)} />
          )}
        </DeploymentPanel>
      ))}
      <p class="dim">davit keeps the last ten deployments. Scaling appears under Events.</p>
    </>
  );
}

type PanelProps = { readonly deployment: DeploymentView; readonly services: readonly ServiceView[] } & WithChildren;

function DeploymentPanel({ deployment, services, children }: PanelProps): VNode {
  const { number, createdAt, by, source, outcome, isRollbackTarget } = deployment;
  const rows = [
    ...deployment.services
      .filter(({ change }) => change !== "unchanged")
      .map((one) => ({ name: one.name, versions: describeVersions(one), details: describeDetails(one) })),
    ...deployment.removed.map(({ name }) => ({ name, versions: "removed", details: "" })),
  ];
  const notes = [describeRollback(deployment), isRollbackTarget ? "a rollback returns here" : ""].filter(Boolean);
  return (
    <article class="panel deployment" aria-label={`Deployment ${number}`}>
      <div class="row">
        <b>
          {number}: <DateTime at={createdAt} />
        </b>
        <Badge status={[OUTCOME_TONES[outcome], describeOutcome(deployment)]} />
        <span class="dim">
          {by && `by ${actorName(by)}`}
          {source && `, commit ${source.commit.slice(0, 8)} of ${source.author}`}
          {source?.hasLocalChanges === true && " with local changes"}
          {notes.length > 0 && ` (${notes.join(", ")})`}
        </span>
        <span class="end">{children}</span>
      </div>
      <Table
        pluralNoun="changes"
        hideFilter
        rows={rows}
        keyOf={({ name, versions }) => `${name} ${versions}`}
        columns={{
          Service: ({ name }) =>
            services.some((service) => service.name === name) ? (
              <a href={href("services", name, "versions")}>{titleOf("services", name)}</a>
            ) : (
              name
            ),
          Version: ({ versions }) => versions,
          Change: ({ details }) => details,
        }}
      />
    </article>
  );
}

function describeDetails({ change, image, differences }: DeployedServiceView): string {
  if (change !== "added") return differences.join(", ");
  return image === undefined || isServerlessFunction({ image }) ? "" : `image ${shortImage(image)}`;
}

function rollBackStackAction(name: string): DialogAction {
  return {
    buttonLabel: "Roll back",
    subject: name,
    effectText:
      "Data and numbers of replicas stay as they are. Correct your Compose file too, or its next deployment applies the change again.",
    loadPlan: () => loadRollbackPlan(name),
    run: (_field, { index }) => callApi("POST /v1/stacks/{name}/rollback", { name }, index),
  };
}

async function loadRollbackPlan(name: string): Promise<Plan> {
  const { returnsTo, steps, ...plan } = await callApi("POST /v1/stacks/{name}/rollback", { name, dryRun: true });
  const changes = steps.map(({ subject, description }) => [subject.name, description]);
  const content = (
    <>
      {returnsTo && <p>The stack returns to deployment {returnsTo.number}.</p>}
      {changes.map(([subject, description]) => (
        <p>
          <b>{subject}</b>: {description}
        </p>
      ))}
    </>
  );
  return { ...plan, content, terms: [returnsTo?.number, changes, plan.warnings] };
}
