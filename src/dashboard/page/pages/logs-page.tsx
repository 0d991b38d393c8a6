// Shows the logs of a service by its name, which also works after the service was removed. The URL is #/logs/SERVICE,
// or #/logs/SERVICE/TASK.ATTEMPT for one container. Crash events link to the second form.

import type { VNode } from "preact";
import type { EventView } from "#contract/cluster/system.ts";
import type { Cluster } from "../../model/cluster.ts";
import { FailureNotice, Heading, href, Links, type PageProps } from "../components/components.tsx";
import { Logs } from "../components/logs.tsx";
import { useStream } from "../data/live.ts";

/** Removed services beyond this limit are not listed, but their logs can still be opened by name. */
const MAX_LISTED_REMOVED_SERVICES = 100;

export function LogsPage({ cluster, name, tab }: PageProps): VNode {
  if (name === "") return <ServiceChooser cluster={cluster} />;
  const isRemoved = !serviceNames(cluster).includes(name);
  const [, task, attempt] = /^(\w+)\.(\d+)$/.exec(tab) ?? [];
  if (task === undefined)
    return (
      <>
        <Heading title={`Logs of ${name}`}>
          {isRemoved && <span class="dim">This service does not exist now</span>}
        </Heading>
        <Logs resource="services" id={name} hasEnded={isRemoved} />
      </>
    );
  return (
    <>
      <Heading title={`Last lines of ${cluster.tasks.get(task)?.name ?? name}, attempt ${attempt}`}>
        <a class="button" href={href("logs", name)}>
          All logs of {name}
        </a>
      </Heading>
      <Logs key={tab} resource="services" id={name} scope={{ task, attempt: Number(attempt) }} hasEnded />
    </>
  );
}

function serviceNames({ services }: Cluster): readonly string[] {
  return [...services.values()].map(({ name }) => name).sort();
}

function ServiceChooser({ cluster }: { readonly cluster: Cluster }): VNode {
  const { items, failure } = useStream(
    "GET /v1/events",
    { type: "service.removed", past: true },
    (names: readonly string[], events) => [...names, ...events.map(({ data }) => (data as EventView).subject.name)],
  );
  const names = serviceNames(cluster);
  const removedNames = [...new Set(items.slice(-MAX_LISTED_REMOVED_SERVICES))]
    .filter((name) => !names.includes(name))
    .sort();
  return (
    <>
      <Heading title="Logs" />
      <h2>Services</h2>
      {names.length === 0 ? <p class="empty">There are no services.</p> : <Links page="logs" names={names} />}
      <h2>Removed services</h2>
      <FailureNotice failure={failure} />
      <Links page="logs" names={removedNames} />
      <form
        class="row by-name"
        onSubmit={(event) => {
          event.preventDefault();
          location.hash = href("logs", (new FormData(event.currentTarget).get("name") as string).trim());
        }}
      >
        <input name="name" aria-label="Name of a removed service" placeholder="Another name" required />
        <button>Show logs</button>
      </form>
    </>
  );
}
