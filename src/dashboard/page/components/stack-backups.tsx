// Renders the backups of a stack's data, and how its last restore stands. The user can restore one of them.

import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import type { DataRollbackView } from "#contract/services/data-rollbacks.ts";
import type { ServiceView } from "#contract/services/services.ts";
import type { StackSnapshotView } from "#contract/services/stack-restores.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { useLastEvent, useQuery } from "../data/live.ts";
import { callApi } from "../data/socket.ts";
import { DateTime, LoadingOrFailure } from "./components.tsx";
import { type DialogAction, DialogActionButton, type Plan } from "./dialog.tsx";
import { RemedyText } from "./remedy.tsx";
import { Table } from "./table.tsx";

const STAGES = {
  preparing: ["busy", "The backup is being restored beside the data. Nothing is stopped yet."],
  stopping: ["busy", "The stack is stopping. Requests wait."],
  swapping: ["busy", "The data is being exchanged."],
  starting: ["busy", "The data is back, and the services are starting."],
  done: ["good", "The data is back."],
  failed: ["bad", "The restore has failed, and nothing was changed."],
} as const;

type Props = { readonly stack: string; readonly services: readonly ServiceView[]; readonly lastBackupAt: unknown };

/** Listing takes a node a second, so it is repeated only when `lastBackupAt` changes. */
export function StackBackups({ stack, services, lastBackupAt }: Props): VNode {
  const lastEvent = useLastEvent();
  const refreshKey = useMemo(() => ({}), [lastEvent, services.map(({ running }) => running).join()]);
  const { value, failure } = useQuery("GET /v1/stacks/{name}/snapshots", { name: stack }, lastBackupAt);
  const { value: restore } = useQuery("GET /v1/stacks/{name}/data-rollback", { name: stack }, refreshKey);
  return (
    <>
      {restore?.restoresFrom !== undefined && <LastRestore restore={restore} />}
      {value === undefined ? (
        <LoadingOrFailure failure={failure} description="the backups" />
      ) : (
        <Table
          pluralNoun="backups"
          hideFilter
          emptyHint="The next backup of the cluster saves the data of this stack."
          rows={value.toReversed()}
          keyOf={({ id }) => id}
          columns={{
            Backup: ({ id }) => <code>{id}</code>,
            Made: ({ at, isBeforeUpdate }) => (
              <>
                <DateTime at={at} />
                {isBeforeUpdate && <span class="dim"> before an update</span>}
              </>
            ),
            Size: ({ bytes }) => (bytes === undefined ? "" : formatBytes(bytes)),
            Data: ({ data, live }) =>
              data.map((name) => (live.includes(name) ? `${name} (live files)` : name)).join(", "),
            Actions: (snapshot) => <DialogActionButton action={restoreAction(stack, snapshot)} />,
          }}
        />
      )}
    </>
  );
}

function LastRestore({ restore }: { readonly restore: DataRollbackView }): VNode {
  const { stack, stage, message, backup, backupAt, restoresFrom, items } = restore;
  const lost = items.flatMap(({ name, isGivenUp }) => (isGivenUp === true ? name : []));
  const kept = items.flatMap(({ keptAs }) => keptAs ?? []);
  const isCopied = restoresFrom !== stack && (stage === "starting" || stage === "done");
  const [tone, text] = isCopied ? ["good", "The data was copied, and the stack was left stopped."] : STAGES[stage];
  return (
    <section class={`notice ${lost.length > 0 ? "bad" : tone}`} aria-label="Last restore">
      <p>
        Backup {backup} of {restoresFrom}, from <DateTime at={backupAt} />: {text}
      </p>
      {message !== undefined && (
        <p>
          <RemedyText remedy={message} />
        </p>
      )}
      {lost.length > 0 && <p>Not restored, because it or its node was removed meanwhile: {lost.join(", ")}.</p>}
      {kept.length > 0 && <p>The newer data is kept as {kept.join(", ")}.</p>}
    </section>
  );
}

function restoreAction(name: string, { id: snapshot }: StackSnapshotView): DialogAction {
  return {
    buttonLabel: "Restore",
    subject: name,
    effectText:
      "The backup is restored beside the running stack, which then stops briefly. Writes since the backup leave the application, and are kept as old data. The code stays as it is.",
    loadPlan: () => loadRestorePlan(name, snapshot),
    isDestructive: true,
    successMessage: `The restore of ${name} has begun`,
    run: () => callApi("POST /v1/stacks/{name}/restore", { name, body: { snapshot } }),
  };
}

async function loadRestorePlan(name: string, snapshot: string): Promise<Plan> {
  const request = { name, body: { snapshot }, dryRun: true };
  const { rollback, notes, warnings, dangers } = await callApi("POST /v1/stacks/{name}/restore", request);
  const replaced = rollback.items.map((item) => item.name).join(", ");
  const content = (
    <>
      <p>
        The backup from <DateTime at={rollback.backupAt} /> replaces {replaced}.
      </p>
      {notes.map((note) => (
        <p>{note}</p>
      ))}
    </>
  );
  return { content, warnings, dangers, terms: [replaced, notes, warnings] };
}
