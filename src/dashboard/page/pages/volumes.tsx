// Renders the two lists of volumes: where their data is, and the state of their backups.

import type { VNode } from "preact";
import type { ProtectionView } from "#contract/volumes/backups.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { hostDataLabel } from "#core/backups/host-data-label.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { backupStatus, nextBackupAt, protectionNotes, protectionStatus, repositoriesOf } from "../../model/backups.ts";
import { type Cluster, sortedByName } from "../../model/cluster.ts";
import { volumeTrouble } from "../../model/volume-trouble.ts";
import { Badge, Heading, href, Link, Links, type PageProps, RelativeTime } from "../components/components.tsx";
import { useStatus } from "../components/data-without-backup.tsx";
import { DialogActionButton } from "../components/dialog.tsx";
import { Notices } from "../components/notices.tsx";
import { Table } from "../components/table.tsx";
import { backupAction, mayStartOperation, promoteAction } from "../components/volume-changes.tsx";
import { renderSecondCopy, VolumePage } from "./volume.tsx";

const EMPTY_HINT = "A named volume in a Compose file keeps the data of a service.";

/** Omits a volume that has the field `replicas`, because it is only a template for per-replica volumes. */
function dataVolumes({ volumes }: Cluster): readonly VolumeView[] {
  return sortedByName(volumes.values()).filter(({ replicas }) => replicas === undefined);
}

export function Volumes(props: PageProps): VNode {
  if (props.name !== "") return <VolumePage {...props} />;
  return (
    <>
      <Heading title="Volumes" />
      <Notices cluster={props.cluster} page="volumes" />
      <Table
        pluralNoun="volumes"
        emptyHint={EMPTY_HINT}
        rows={dataVolumes(props.cluster)}
        keyOf={({ name }) => name}
        columns={{
          Volume: ({ name, replaced }) => (
            <>
              <Link page="volumes" name={name} /> {replaced && <Badge status={["quiet", "old data"]} />}
            </>
          ),
          State: (volume) => <VolumeState cluster={props.cluster} volume={volume} />,
          "Data on": ({ nodes, transfer }) => (
            <span class="row">
              {nodes.length === 0 ? "no node yet" : <Links page="nodes" names={nodes} />}
              {transfer?.from !== undefined && <Badge status={["busy", `moving to ${transfer.to}`]} />}
            </span>
          ),
          "Used by": ({ services = [] }) =>
            services.length === 0 ? "nothing" : <Links page="services" names={services} />,
          "Second copy": (volume) => renderSecondCopy(volume) ?? "none",
          Backups: (volume) => volume.replaced === undefined && <Badge status={backupStatus(volume)} />,
        }}
      />
    </>
  );
}

function VolumeState({ cluster, volume }: { readonly cluster: Cluster; readonly volume: VolumeView }): VNode {
  const trouble = volumeTrouble(cluster, volume);
  if (trouble === undefined) return <Badge status={["good", "no problems"]} />;
  const { status, remedy } = trouble;
  const action =
    remedy === "backup" ? mayStartOperation(volume) && backupAction(volume) : promoteAction(cluster, volume);
  return (
    <span class="row tight">
      <Badge status={status} />
      {action && <DialogActionButton action={action} />}
      {remedy === "restore" && mayStartOperation(volume) && (
        <a class="button" href={href("volumes", volume.name)}>
          Choose a backup
        </a>
      )}
    </span>
  );
}

/** A host's folder or an image's volume links to its service. */
type BackupRow = { readonly label: string; readonly protection: ProtectionView } & (
  | { readonly volume: VolumeView }
  | { readonly volume?: never; readonly service: string }
);

export function Backups({ cluster }: PageProps): VNode {
  const rows: readonly BackupRow[] = [
    ...dataVolumes(cluster).flatMap((volume) =>
      volume.protection ? { label: volume.name, protection: volume.protection, volume } : [],
    ),
    ...(useStatus(cluster)?.hostData ?? []).map((data) => ({ ...data, label: hostDataLabel(data) })),
  ];
  return (
    <>
      <Heading title="Backups" />
      <Notices cluster={cluster} page="volumes" />
      <Table
        pluralNoun="volumes or folders to back up"
        emptyHint={EMPTY_HINT}
        rows={rows}
        keyOf={({ label }) => label}
        columns={{
          Data: (row) => (
            <a href={row.volume ? href("volumes", row.label) : href("services", row.service)}>{row.label}</a>
          ),
          State: ({ volume, protection }) => (
            <>
              <Badge status={volume ? backupStatus(volume) : protectionStatus(protection)} />
              {protectionNotes(protection).map((note) => (
                <p class="dim">{note}</p>
              ))}
            </>
          ),
          "Last good backup": ({ protection }) => <RelativeTime at={protection.last?.at} />,
          Size: ({ protection: { last } }) => last?.bytes !== undefined && formatBytes(last.bytes),
          "Next backup": ({ protection }) => <NextBackup protection={protection} />,
          Repository: ({ protection }) => repositoriesOf(protection),
          Actions: ({ volume }) => volume && <VolumeActions volume={volume} />,
        }}
      />
    </>
  );
}

function NextBackup({ protection }: { readonly protection: ProtectionView }): VNode {
  const at = nextBackupAt(protection);
  if (at !== undefined) return <RelativeTime at={at} />;
  return <>{protection.plans.find(({ cron }) => cron)?.cron ?? "no schedule"}</>;
}

function VolumeActions({ volume }: { readonly volume: VolumeView }): VNode {
  const change = mayStartOperation(volume) && backupAction(volume);
  return (
    <span class="row tight">
      <a class="button" href={href("volumes", volume.name)} aria-label={`Snapshots of ${volume.name}`}>
        Snapshots
      </a>
      {change && <DialogActionButton action={change} />}
    </span>
  );
}
