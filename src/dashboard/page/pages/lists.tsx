// Renders the pages that consist of one table: certificates, events and the audit log.

import type { VNode } from "preact";
import type { EventView } from "#contract/cluster/system.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { sortedByName, type Cluster } from "../../model/cluster.ts";
import {
  actorName,
  Badge,
  DateTime,
  FailureNotice,
  Heading,
  Link,
  type PageProps,
  LoadingOrFailure,
  RelativeTime,
  href,
} from "../components/components.tsx";
import { DialogActionButton } from "../components/dialog.tsx";
import { Notices } from "../components/notices.tsx";
import { Table } from "../components/table.tsx";
import { TaskLinks } from "../components/task-links.tsx";
import { isAdmin, useQuery, useStream } from "../data/live.ts";
import { callApi } from "../data/socket.ts";

/** The maximum number of events or audit entries that the API returns in one request. */
const MAX_ENTRIES = 1_000;
const CERTIFICATE_TONES = { valid: "good", waiting: "busy", failing: "bad" } as const;

/** Lists the certificates. davit cannot renew a certificate that a user supplied (source "own"). */
export function Certificates({ cluster }: PageProps): VNode {
  const effectText = "davit asks for a new certificate now. Public authorities limit how often you may ask.";
  return (
    <>
      <Heading title="Certificates" />
      <Notices cluster={cluster} page="certificates" />
      <Table
        pluralNoun="certificates"
        emptyHint="Each host name under x-davit.ingress gets a certificate."
        rows={sortedByName(cluster.certificates.values())}
        keyOf={({ name }) => name}
        columns={{
          Certificate: ({ name }) => name,
          State: ({ state }) => <Badge status={[CERTIFICATE_TONES[state], state]} />,
          Hosts: ({ hosts }) => hosts.join(", "),
          Issuer: ({ issuer, source }) => issuer ?? source,
          Expires: ({ notAfter }) => <RelativeTime at={notAfter} />,
          Renewal: ({ renewsAt, nextTryAt }) => <RelativeTime at={nextTryAt ?? renewsAt} />,
          Actions: ({ name, source }) =>
            source !== "own" &&
            isAdmin() && (
              <DialogActionButton
                action={{
                  buttonLabel: "Renew",
                  subject: name,
                  effectText,
                  run: () => callApi("POST /v1/certificates/{name}/renew", { name }),
                }}
              />
            ),
        }}
      />
    </>
  );
}

function renderSubject(cluster: Cluster, { id, name }: EventView["subject"]): VNode | string {
  const page = (["jobs", "services", "nodes", "volumes"] as const).find((kind) => cluster[kind].get(id)?.name === name);
  return page === undefined ? name : <Link page={page} name={name} />;
}

export function Events({ cluster }: PageProps): VNode {
  const { items, failure } = useStream(
    "GET /v1/events",
    { last: MAX_ENTRIES },
    (previousEvents: readonly EventView[], events) =>
      [...events.map(({ data }) => data as EventView).toReversed(), ...previousEvents].slice(0, MAX_ENTRIES),
  );
  return (
    <>
      <Heading title="Events">
        <span class="dim">The newest {MAX_ENTRIES}, live</span>
      </Heading>
      <FailureNotice failure={failure} />
      <Table
        pluralNoun="events"
        rows={items}
        keyOf={({ seq }) => seq}
        filterTextOf={({ type, subject, message }) => `${type} ${subject.name} ${message}`}
        columns={{
          Time: ({ at }) => <DateTime at={at} />,
          Event: ({ type }) => type,
          Subject: ({ subject }) => renderSubject(cluster, subject),
          Message: ({ message }) => message,
          Actions: (event) => <EventLinks event={event} task={cluster.tasks.get(event.subject.id)} />,
        }}
      />
    </>
  );
}

export function Audit(): VNode {
  // the audit log has no stream, but every change also causes an event, so each event triggers a reload
  const { items: latestEvents } = useStream("GET /v1/events", {}, (_previous: readonly unknown[], events) =>
    events.slice(-1),
  );
  const { value, failure } = useQuery("GET /v1/audit", { last: MAX_ENTRIES }, latestEvents[0]);
  return (
    <>
      <Heading title="Audit log">
        <span class="dim">Who changed what, the newest {MAX_ENTRIES}</span>
      </Heading>
      {value === undefined ? (
        <LoadingOrFailure failure={failure} description="the audit log" />
      ) : (
        <Table
          pluralNoun="entries"
          rows={value.toReversed()}
          keyOf={({ seq }) => seq}
          filterTextOf={(entry) => Object.values(entry).join(" ")}
          columns={{
            Time: ({ at }) => <DateTime at={at} />,
            Who: ({ actor }) => actorName(actor),
            // A refused request is recorded with the name of its endpoint, such as useVolume.
            Action: ({ action }) => action.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`),
            Subject: ({ subject }) => subject,
            Message: ({ outcome, message, count = 1 }) => (
              <>
                {outcome === "refused" && <Badge status={["bad", outcome]} />} {message}
                {count > 1 && ` (${count} times)`}
              </>
            ),
          }}
        />
      )}
    </>
  );
}

/** Links an event to the logs that explain it. `task` is the event's subject, if that is a current task. */
function EventLinks({ event, task }: { readonly event: EventView; readonly task: TaskView | undefined }): VNode {
  const { type, subject, data: { service, attempt } = {} } = event;
  if (type === "service.removed")
    return (
      <a class="button" href={href("logs", subject.name)} aria-label={`Logs of ${subject.name}`}>
        Logs
      </a>
    );
  if (type !== "task.failed" || typeof service !== "string" || typeof attempt !== "number" || attempt < 1)
    return <TaskLinks task={task} />;
  return (
    <a
      class="button"
      href={href("logs", service, `${subject.id}.${attempt}`)}
      aria-label={`Last lines of ${subject.name}, attempt ${attempt}`}
    >
      Last lines
    </a>
  );
}
