// Renders the two lists of volumes: where their data is, and the state of their backups.

import type { VNode } from "preact";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { knownBackupTime } from "#core/backups/volume-backups.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { backupStatus } from "../../model/backups.ts";
import { type Cluster, sortedByName } from "../../model/cluster.ts";
import { volumeTrouble } from "../../model/volume-trouble.ts";
import { Badge, Heading, href, Link, Links, type PageProps, RelativeTime } from "../components/components.tsx";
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

export function Backups({ cluster }: PageProps): VNode {
  return (
    <>
      <Heading title="Backups" />
      <Notices cluster={cluster} page="volumes" />
      <Table
        pluralNoun="volumes to back up"
        emptyHint={EMPTY_HINT}
        rows={dataVolumes(cluster).filter(({ replaced }) => replaced === undefined)}
        keyOf={({ name }) => name}
        columns={{
          Volume: ({ name }) => <Link page="volumes" name={name} />,
          State: (volume) => <Badge status={backupStatus(volume)} />,
          "Last backup": ({ backup }) => <RelativeTime at={knownBackupTime(backup)} />,
          Size: ({ backup }) => backup?.bytes !== undefined && formatBytes(backup.bytes),
          "Next backup": ({ backup }) =>
            backup?.nextAt === undefined ? "no schedule" : <RelativeTime at={backup.nextAt} />,
          Repository: ({ backup }) => backup?.repository,
          Actions: (volume) => {
            const change = mayStartOperation(volume) && backupAction(volume);
            return (
              <span class="row tight">
                <a class="button" href={href("volumes", volume.name)} aria-label={`Snapshots of ${volume.name}`}>
                  Snapshots
                </a>
                {change && <DialogActionButton action={change} />}
              </span>
            );
          },
        }}
      />
    </>
  );
}
