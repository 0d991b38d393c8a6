// Defines the actions that a user can perform on a service, each with its confirmation dialog.

import type { VNode } from "preact";
import type { ServiceDetailView, ServiceView } from "#contract/services/services.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import { clusterStore, useQuery } from "../data/live.ts";
import { callApi } from "../data/socket.ts";
import { describeImage, LoadingOrFailure } from "./components.tsx";
import type { DialogAction, Plan } from "./dialog.tsx";
import { KeyValueFields, VersionDiff } from "./lazy-components.ts";

const COMPOSE_FILE_REMINDER = "Change your Compose file too, or its next deployment undoes this.";
const NEW_VERSION_EFFECT = `davit makes a new version and replaces the tasks. ${COMPOSE_FILE_REMINDER}`;

/** A change of one service has no dry run, so its plan is the version from which it starts. */
export async function loadServicePlan(
  ref: string,
  render: (detail: ServiceDetailView) => VNode = renderVersion,
): Promise<Plan> {
  const detail = await callApi("GET /v1/services/{ref}", { ref });
  const { name, version, mode, index } = detail;
  const hasNoReplicas = mode.kind === "replicated" && mode.replicas === 0;
  const warnings = hasNoReplicas ? [`${name} has 0 replicas, so it stays stopped until you scale it.`] : [];
  return { content: render(detail), warnings, index, terms: [version, warnings] };
}

function renderVersion({ version, image }: ServiceDetailView): VNode {
  return (
    <p class="dim">
      Its current version is {version} ({describeImage(image)}).
    </p>
  );
}

/**
 * Returns the action that changes the image, or undefined for a serverless function, which has no image or command of
 * its own.
 */
export function changeImage({ id: ref, name, image }: ServiceView): DialogAction | undefined {
  if (isServerlessFunction({ image })) return undefined;
  return {
    buttonLabel: "Change image",
    confirmLabel: "Update",
    subject: name,
    effectText: NEW_VERSION_EFFECT,
    loadPlan: () => loadServicePlan(ref),
    fields: (
      <label>
        Image
        <input name="image" defaultValue={image} required spellcheck={false} />
      </label>
    ),
    run: async (readField, { index }) => {
      const body = { image: readField("image").trim() };
      if (body.image === image) throw new Error("the service has this image already: change its name or tag");
      await callApi("POST /v1/services/{ref}/update", { ref, body }, index);
    },
  };
}

export function changeEnvironment({ id: ref, name }: ServiceView): DialogAction {
  return {
    buttonLabel: "Change environment",
    confirmLabel: "Update",
    subject: name,
    effectText: NEW_VERSION_EFFECT,
    loadPlan: () => loadServicePlan(ref),
    fields: (
      <ServiceDetailLoader
        id={ref}
        renderDetail={({ spec }) => <KeyValueFields values={spec.template.container.env} />}
      />
    ),
    run: async (readField, { index }) => {
      const env = (await import("./pair-fields.tsx")).changedKeyValues(readField);
      await callApi("POST /v1/services/{ref}/update", { ref, body: { env } }, index);
    },
  };
}

export function changeCommand({ id: ref, name, image }: ServiceView): DialogAction | undefined {
  if (isServerlessFunction({ image })) return undefined;
  const renderDetail = ({ spec }: ServiceDetailView): VNode => (
    <label>
      Command, as a list in JSON
      <textarea
        name="command"
        rows={4}
        defaultValue={JSON.stringify(spec.template.container.command ?? [])}
        spellcheck={false}
      />
    </label>
  );
  return {
    buttonLabel: "Change command",
    confirmLabel: "Update",
    subject: name,
    effectText: NEW_VERSION_EFFECT,
    loadPlan: () => loadServicePlan(ref),
    fields: <ServiceDetailLoader id={ref} renderDetail={renderDetail} />,
    run: (readField, { index }) =>
      callApi("POST /v1/services/{ref}/update", { ref, body: { command: parseCommand(readField("command")) } }, index),
  };
}

/** Only parses the JSON. The coordinator validates the contents. */
function parseCommand(text: string): readonly string[] {
  try {
    return JSON.parse(text) as readonly string[];
  } catch {
    throw new Error('the command is not valid JSON: write it like ["serve", "--port", "80"]');
  }
}

export function scale({ id: ref, name }: ServiceView, replicas: number): DialogAction {
  return {
    buttonLabel: "Scale",
    subject: name,
    effectText: `davit starts or stops tasks; 0 stops the service. ${COMPOSE_FILE_REMINDER}`,
    loadPlan: () => loadServicePlan(ref),
    fields: (
      <label>
        Replicas
        <input name="replicas" type="number" min={0} defaultValue={String(replicas)} required />
      </label>
    ),
    run: (readField, { index }) =>
      callApi("POST /v1/services/{ref}/scale", { ref, body: { replicas: Number(readField("replicas")) } }, index),
  };
}

export function restart({ id: ref, name }: ServiceView): DialogAction {
  const effectText = "davit replaces all tasks with new ones of the same version, as in an update.";
  return {
    buttonLabel: "Restart",
    subject: name,
    effectText,
    loadPlan: () => loadServicePlan(ref),
    run: (_field, { index }) => callApi("POST /v1/services/{ref}/restart", { ref }, index),
  };
}

/** Without `chosen`, it returns to the version before the one that the plan shows. */
export function rollBack({ id: ref, name, version }: ServiceView, chosen?: number): DialogAction {
  let to = chosen ?? 0;
  const renderDetail = (detail: ServiceDetailView): VNode => (
    <>
      <p>
        It goes from version {detail.version} to version {to}.
      </p>
      <VersionDiff detail={detail} fromVersion={detail.version} toVersion={to} />
      {detail.versions.some((entry) => entry.version === to && !entry.stable) && (
        <p class="notice warn">Version {to} has never run without a failure for its whole monitor period.</p>
      )}
    </>
  );
  return {
    buttonLabel: to < version ? "Roll back" : "Switch to it",
    subject: name,
    effectText: "The service's data and its number of replicas stay as they are.",
    loadPlan: () =>
      loadServicePlan(ref, (detail) => {
        to = chosen ?? detail.previousVersion ?? detail.version;
        return renderDetail(detail);
      }),
    run: (_field, { index }) => callApi("POST /v1/services/{ref}/rollback", { ref, body: { to } }, index),
  };
}

/**
 * Returns the action that rolls back to the previous version. Returns undefined during an update, because the update
 * has its own rollback button. Also returns undefined after a rollback, because the previous version is then the
 * version that was rolled back.
 */
export function undoUpdate(service: ServiceView): DialogAction | undefined {
  const { version, previousVersion = version } = service;
  const isUpdating = clusterStore.value?.rollouts.get(service.id)?.isUnderWay === true;
  return previousVersion < version && !isUpdating ? rollBack(service) : undefined;
}

export function setMaintenance({ id: ref, name }: ServiceView, on: boolean): DialogAction {
  return {
    buttonLabel: on ? "Show maintenance page" : "End maintenance",
    subject: name,
    effectText: on
      ? "Visitors to the service's host names get the maintenance page. The tasks keep running."
      : "Visitors reach the service again.",
    run: () => callApi("POST /v1/services/{ref}/maintenance", { ref, body: { on } }),
  };
}

type DetailProps = {
  readonly id: string;
  readonly index?: number;
  readonly renderDetail: (detail: ServiceDetailView) => VNode;
};

/**
 * Loads a service's details, including its specifications, and reloads them when `index` (the service's revision
 * number) changes.
 */
export function ServiceDetailLoader({ id, index, renderDetail: render }: DetailProps): VNode {
  const { value, failure } = useQuery("GET /v1/services/{ref}", { ref: id }, index);
  return value === undefined ? <LoadingOrFailure failure={failure} description="the settings" /> : render(value);
}
