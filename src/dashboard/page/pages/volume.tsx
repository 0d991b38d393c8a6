// Renders the page of one volume: the progress or result of its last operation, its snapshots, and its stale data.

import type { VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import type { EventView } from "#contract/cluster/system.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { describeUnreadable } from "#core/backups/choose-snapshot.ts";
import { consistencyLabel } from "#core/backups/consistency.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import {
  backupStatus,
  progressOf,
  lastOperationResult,
  nextBackupAt,
  protectionNotes,
  repositoriesOf,
} from "../../model/backups.ts";
import { type Cluster, problemsOf, sortedByName } from "../../model/cluster.ts";
import { runStatus, serviceStatus } from "../../model/status.ts";
import { describeLoss } from "../../model/volume-trouble.ts";
import {
  Badge,
  DateTime,
  DefinitionList,
  FailureNotice,
  Heading,
  Link,
  Links,
  LoadingOrFailure,
  NotFound,
  type PageProps,
  RelativeTime,
} from "../components/components.tsx";
import { DialogActionButton } from "../components/dialog.tsx";
import { Notices } from "../components/notices.tsx";
import { servicesKey } from "../components/routes.tsx";
import { Table } from "../components/table.tsx";
import {
  backupAction,
  ConstraintWarnings,
  mayStartOperation,
  operationStartTimeStore,
  promoteAction,
  restoreAction,
  type StaleData,
  switchToStaleDataAction,
  testRestoreAction,
} from "../components/volume-changes.tsx";
import { useQuery, useStream } from "../data/live.ts";
import { useStore } from "../data/store.ts";

/** The page looks for the last operation's result in this many events of the cluster. The API allows no more. */
const SEARCHED_EVENT_COUNT = 1_000;

type VolumeProps = { readonly cluster: Cluster; readonly volume: VolumeView };

export function VolumePage({ cluster, name }: PageProps): VNode {
  const volume = [...cluster.volumes.values()].find((candidate) => candidate.name === name);
  if (volume === undefined) return <NotFound description={`volume ${name}`} />;
  const { replaced, replicas } = volume;
  const [dataNode, ...otherNodes] = volume.nodes;
  const promotion = promoteAction(cluster, volume);
  const loss = describeLoss(cluster, volume);
  const supportsBackups = replaced === undefined && replicas === undefined;
  return (
    <>
      <Heading
        title={name}
        status={supportsBackups ? backupStatus(volume) : ["quiet", replaced ? "old data" : "per replica"]}
      >
        {promotion && <DialogActionButton action={promotion} />}
        {mayStartOperation(volume) &&
          [backupAction(volume), testRestoreAction(volume)].map(
            (change) => change && <DialogActionButton action={change} />,
          )}
      </Heading>
      <VolumeDetails cluster={cluster} volume={volume} />
      {loss && (
        <p class="notice bad">
          Its data is out of reach: {loss}.{volume.protection?.last && " To go on without it, restore a snapshot."}
        </p>
      )}
      <Notices cluster={cluster} page="volumes" name={name} />
      {dataNode !== undefined && otherNodes.length === 0 && (
        <ConstraintWarnings volume={volume} node={dataNode} refreshKey={servicesKey(cluster)} />
      )}
      {supportsBackups && (
        <>
          <LastOperation cluster={cluster} volume={volume} />
          <h2>Snapshots</h2>
          <Snapshots cluster={cluster} volume={volume} />
          <StaleDataTable cluster={cluster} volume={volume} />
        </>
      )}
    </>
  );
}

function VolumeDetails({ cluster, volume }: VolumeProps): VNode {
  const { nodes, services = [], replaced, replicas, backup, protection } = volume;
  const notes = protection === undefined ? [] : protectionNotes(protection);
  const mountingServices = sortedByName(cluster.services.values()).filter(({ name }) => services.includes(name));
  const started = backup?.startedServices?.join(", ") ?? "";
  const time = (at: string | undefined): VNode | false => at !== undefined && <RelativeTime at={at} />;
  return (
    <DefinitionList
      properties={{
        "Old data of": replaced && <Link page="volumes" name={replaced.volume} />,
        Replaced: time(replaced?.at),
        "Volumes of the replicas": replicas && <Links page="volumes" names={replicas} />,
        "Data on": nodes.length > 0 && <Links page="nodes" names={nodes} />,
        "Used by": mountingServices.length > 0 && (
          <span class="row">
            {mountingServices.map((service) => {
              const job = cluster.jobs.get(service.id);
              return (
                <span>
                  <Link page="services" name={service.name} />{" "}
                  <Badge status={job ? runStatus(job.lastRun) : serviceStatus(cluster, service)} />
                </span>
              );
            })}
          </span>
        ),
        "Second copy": renderSecondCopy(volume),
        Repository: protection && repositoriesOf(protection),
        "Last good backup": time(protection?.last?.at),
        "Its consistency": protection?.last && consistencyLabel(protection.last),
        "Other backups": notes.length > 0 && notes.join(". "),
        "Its pause": backup?.pauseMs !== undefined && `${backup.pauseMs} ms`,
        "Next backup": time(protection && nextBackupAt(protection)),
        "Last successful test": time(backup?.verifiedAt),
        "Result of that test":
          backup?.verifiedAt !== undefined && (started === "" ? "files restored" : `started ${started}`),
      }}
    />
  );
}

export function renderSecondCopy({ copy }: VolumeView): VNode | undefined {
  return (
    copy && (
      <>
        on {copy.node}, {copy.at === undefined ? "not complete" : <RelativeTime at={copy.at} />}
      </>
    )
  );
}

/** Results come from the coordinator's events, so they also appear after a reload, and for other users' operations. */
function LastOperation({ cluster, volume }: VolumeProps): VNode {
  const { items: events, failure } = useStream(
    "GET /v1/events",
    { type: "volume.", last: SEARCHED_EVENT_COUNT },
    (previous: readonly EventView[], batch) =>
      [...previous, ...batch.map(({ data }) => data as EventView)]
        .filter(({ subject }) => subject.id === volume.id)
        .slice(-SEARCHED_EVENT_COUNT),
  );
  const lastSeenStart = useRef("");
  lastSeenStart.current = volume.backup?.run?.since ?? lastSeenStart.current;
  // Results from before the start of the newest known operation are not shown.
  const latestOperationStart = [lastSeenStart.current, useStore(operationStartTimeStore).get(volume.id) ?? ""]
    .sort()
    .at(-1);
  const progress = progressOf(volume);
  const activity = progress ?? lastOperationResult(volume, events, latestOperationStart);
  // Do not repeat a failure reason that a problem notice on this page already shows.
  const isShownAsProblem = (detail: string): boolean =>
    activity?.tone === "bad" &&
    problemsOf(cluster).some(
      ({ subject, reason }) => subject.name === volume.name && reason && detail.endsWith(reason),
    );
  return (
    <>
      <FailureNotice failure={failure} />
      <section aria-label="Last operation" aria-live="polite">
        {activity && (
          <div class={`notice ${activity.tone}`}>
            <p class="row">
              <span class="title">{activity.title}</span>
              <span class="dim" aria-live="off">
                {progress?.at && "started "}
                <RelativeTime at={activity.at} />
              </span>
            </p>
            {progress && <progress aria-label={progress.title} />}
            {activity.details.map((detail) => !isShownAsProblem(detail) && <p>{detail}</p>)}
          </div>
        )}
      </section>
    </>
  );
}

function Snapshots({ cluster, volume }: VolumeProps): VNode {
  const [attempt, setAttempt] = useState(0);
  const { id: ref, backup } = volume;
  // Listing snapshots makes a node read the repository, so reload only after a backup has ended.
  const refreshKey = JSON.stringify([attempt, backup?.lastAt, backup?.failures?.find(({ kind }) => kind === "backup")]);
  const { value, failure, isReloading } = useQuery("GET /v1/volumes/{ref}/backups", { ref }, refreshKey);
  if (failure !== undefined && !isReloading)
    return (
      <FailureNotice failure={{ ...failure, message: `cannot list the snapshots: ${failure.message}` }}>
        <div>
          <button onClick={() => setAttempt(attempt + 1)}>Try again</button>
        </div>
      </FailureNotice>
    );
  if (value === undefined || isReloading)
    return <LoadingOrFailure failure={undefined} description="the snapshots from the repository" />;
  const { snapshots, unreadable } = value;
  return (
    <>
      {unreadable.map((one) => (
        <p class="notice warn">Note that {describeUnreadable(one)}</p>
      ))}
      <Table
        pluralNoun="snapshots"
        emptyHint="Each backup makes one."
        rows={snapshots.toReversed()}
        keyOf={({ id }) => id}
        filterTextOf={({ id, at }) => `${id} ${at}`}
        columns={{
          "Made at": ({ at }) => <DateTime at={at} />,
          State: ({ isIncomplete, isBeforeSkipped }) => (
            <Badge
              status={
                isIncomplete
                  ? ["bad", "incomplete"]
                  : isBeforeSkipped
                    ? ["warn", "'before' did not run"]
                    : ["good", "complete"]
              }
            />
          ),
          Age: ({ at }) => <RelativeTime at={at} />,
          ID: ({ id }) => <code>{id}</code>,
          Size: ({ bytes }) => (bytes === undefined ? "unknown" : formatBytes(bytes)),
          Consistency: consistencyLabel,
          Actions: (snapshot) =>
            mayStartOperation(volume) && (
              <DialogActionButton action={restoreAction(cluster, volume, snapshot, snapshots)} />
            ),
        }}
      />
    </>
  );
}

function StaleDataTable({ cluster, volume }: VolumeProps): VNode | null {
  const replacedData = [...cluster.volumes.values()].flatMap(({ id, name, nodes: [node], replaced }): StaleData | [] =>
    replaced?.volume === volume.name ? { ref: id, description: name, node, lastUsedAt: replaced.at } : [],
  );
  // `oldOn` names the nodes that have stale data of the volume.
  const oldCopies = (volume.oldOn ?? []).map((node): StaleData => {
    const lastUsedAt = volume.lastUsed?.find((entry) => entry.node === node)?.at;
    return { ref: volume.id, description: "the old data", node, lastUsedAt };
  });
  const rows = [...replacedData, ...oldCopies].sort((a, b) => (b.lastUsedAt ?? "").localeCompare(a.lastUsedAt ?? ""));
  if (rows.length === 0) return null;
  return (
    <>
      <h2>Old data</h2>
      <p class="tools dim">
        Data that this volume no longer uses. It takes disk space until you run davit volume prune with the name of the
        volume.
      </p>
      <Table
        pluralNoun="old data"
        rows={rows}
        keyOf={({ description, node }) => `${description} ${node}`}
        columns={{
          Data: ({ description }) => description,
          Node: ({ node }) => <Link page="nodes" name={node} />,
          "In use until": ({ lastUsedAt }) => (lastUsedAt === undefined ? "unknown" : <DateTime at={lastUsedAt} />),
          Actions: (data) =>
            mayStartOperation(volume) && <DialogActionButton action={switchToStaleDataAction(volume, data)} />,
        }}
      />
    </>
  );
}
