// Defines the small components, hooks and formatters that all pages share.

import type { ComponentChildren, FunctionComponent, VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { formatDuration, shortImage } from "#client/units.ts";
import { functionStackName, isServerlessFunction } from "#core/model/functions/function.ts";
import type { Cluster } from "../../model/cluster.ts";
import { displayName } from "../../model/stacks.ts";
import type { Status } from "../../model/status.ts";
import type { Failure } from "../../protocol.ts";
import { clusterStore, nowMs } from "../data/live.ts";
import { RemedyText } from "./remedy.tsx";

const DATE_TIME_FORMAT = new Intl.DateTimeFormat(undefined, {
  dateStyle: "medium",
  timeStyle: "medium",
  hourCycle: "h23",
});

/** The URL of a page is #/PAGE/NAME/TAB. */
export type PageProps = { readonly cluster: Cluster; readonly name: string; readonly tab: string };
export type WithChildren = { readonly children?: ComponentChildren };

export function href(...path: readonly string[]): string {
  return `#/${path.map(encodeURIComponent).join("/")}`;
}

export function Link({ page, name }: { readonly page: string; readonly name: string | undefined }): VNode | null {
  return name === undefined ? null : <a href={href(page, name)}>{titleOf(page, name)}</a>;
}

/**
 * Returns the name under which a page shows its subject. The result is `name`, except that a serverless function is
 * shown without its stack's prefix.
 */
export function titleOf(page: string, name: string): string {
  const mayBeFunction = ["services", "jobs", "logs"].includes(page) && name.startsWith(functionStackName(""));
  const services = mayBeFunction ? [...(clusterStore.value?.services.values() ?? [])] : [];
  const service = services.find((candidate) => candidate.name === name);
  return service === undefined ? name : displayName(service);
}

export function Links({ page, names }: { readonly page: string; readonly names: readonly string[] }): VNode {
  return (
    <span class="row">
      {names.map((name) => (
        <Link page={page} name={name} />
      ))}
    </span>
  );
}

/** Shows an image name without its registry and path, for narrow spaces. */
export function ImageName({ image }: { readonly image: string }): VNode {
  return <span title={image}>{describeImage(image).split("/").at(-1)}</span>;
}

/** Returns the short image name, or "function" for the placeholder image of a serverless function. */
export function describeImage(image: string): string {
  return isServerlessFunction({ image }) ? "function" : shortImage(image);
}

export function Badge({ status: [tone, label] }: { readonly status: Status }): VNode {
  return <span class={`badge ${tone}`}>{label}</span>;
}

export function Heading({
  title,
  status,
  children,
}: { readonly title: string; readonly status?: Status } & WithChildren): VNode {
  return (
    <div class="row heading">
      <h1>{title}</h1>
      {status && <Badge status={status} />}
      <div class="row end">{children}</div>
    </div>
  );
}

export function Tabs({
  path,
  tabs,
  tab,
}: {
  readonly path: readonly string[];
  readonly tabs: readonly string[];
  readonly tab: string;
}): VNode {
  return (
    <nav class="tabs" aria-label="Sections">
      {tabs.map((title) => (
        <a href={href(...path, title.toLowerCase())} aria-current={title.toLowerCase() === tab}>
          {title}
        </a>
      ))}
    </nav>
  );
}

export function DateTime({ at }: { readonly at: string }): VNode {
  return <time dateTime={at}>{DATE_TIME_FORMAT.format(new Date(at))}</time>;
}

export function RelativeTime({ at }: { readonly at: string | undefined }): VNode | null {
  if (at === undefined) return null;
  const agoMs = nowMs() - Date.parse(at);
  const text =
    agoMs > -1_000 && agoMs < 10_000
      ? "just now"
      : agoMs > 0
        ? `${formatDuration(agoMs)} ago`
        : `in ${formatDuration(-agoMs)}`;
  return (
    <time dateTime={at} title={at}>
      {text}
    </time>
  );
}

/**
 * Returns the display name of a request's sender. The API reports "socket" for requests on the coordinator's Unix
 * socket, and the token's name otherwise.
 */
export function actorName(actor: string): string {
  return actor === "socket" ? "owner (no token)" : actor;
}

/** Formats a fraction as a percentage. For CPU usage, 100 % is one core. */
export function percent(fraction: number): string {
  return `${Number((fraction * 100).toFixed(fraction < 0.1 ? 1 : 0))} %`;
}

export function pluralize(amount: number, noun: string): string {
  return `${amount} ${noun}${amount === 1 ? "" : "s"}`;
}

/** A decorative progress bar. Callers show the number next to it. */
export function Bar({ fraction }: { readonly fraction: number }): VNode {
  return (
    <span class="bar">
      <span style={{ width: `${Math.min(100, fraction * 100 || 0)}%` }} />
    </span>
  );
}

/** Renders a definition list, omitting entries without a value. */
export function DefinitionList({
  properties,
}: {
  readonly properties: Readonly<Record<string, ComponentChildren>>;
}): VNode {
  return (
    <dl>
      {Object.entries(properties).map(
        ([term, value]) =>
          Boolean(value) && (
            <div>
              <dt>{term}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </dl>
  );
}

export function FailureNotice({
  failure,
  children,
}: { readonly failure: Failure | undefined } & WithChildren): VNode | null {
  if (failure === undefined) return null;
  // Omit details that only repeat the failure's message and hint.
  const details = (failure.details ?? []).filter(
    ({ at, message, hint }) =>
      at !== undefined || !failure.message.includes(message) || (hint !== undefined && hint !== failure.hint),
  );
  return (
    <div class="notice bad" role="alert">
      <p>
        <b>{failure.message}</b>
      </p>
      {details.map(({ at, where, message, hint }) => (
        <p>
          {at && `${at.file}, line ${at.line}: `}
          {where && <code>{where}: </code>}
          {message}
          {hint && ` (${hint})`}
        </p>
      ))}
      {failure.hint && (
        <p>
          What to do: <RemedyText remedy={failure.hint} />
        </p>
      )}
      {children}
    </div>
  );
}

export function LoadingOrFailure({
  failure,
  description,
}: {
  readonly failure: Failure | undefined;
  readonly description: string;
}): VNode {
  return failure === undefined ? <p class="empty">Loading {description}…</p> : <FailureNotice failure={failure} />;
}

/** The "Not found" page. It can link to a removed service's logs, because the nodes keep such logs for a while. */
export function NotFound({
  description,
  logsOf: logsServiceName,
}: {
  readonly description: string;
  readonly logsOf?: string;
}): VNode {
  return (
    <>
      <Heading title="Not found" />
      <p class="empty">
        There is no {description}. <a href="#/">Go to the overview</a>
        {logsServiceName !== undefined && (
          <>
            , or <a href={href("logs", logsServiceName)}>read its logs</a> if it was removed.
          </>
        )}
      </p>
    </>
  );
}

/** Returns a search input, and a predicate that checks whether a text contains all typed words. */
export function useFilter(label: string): readonly [input: VNode, matches: (text: string) => boolean] {
  const [query, setQuery] = useState("");
  const words = query.toLowerCase().match(/\S+/g) ?? [];
  return [
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={query}
      onInput={(event) => setQuery(event.currentTarget.value)}
    />,
    (text) => words.every((word) => text.toLowerCase().includes(word)),
  ];
}

/** Returns the first items of a list and a "Show more" button, so that render time does not grow with the cluster. */
export function useShowMore<Item>(
  items: readonly Item[],
  initialCount: number,
): readonly [visibleItems: readonly Item[], moreButton: VNode | false] {
  const [limit, setLimit] = useState(initialCount);
  const hiddenCount = items.length - limit;
  return [
    items.slice(0, limit),
    hiddenCount > 0 && (
      <button class="more" onClick={() => setLimit(limit * 3)}>
        Show more ({hiddenCount} left)
      </button>
    ),
  ];
}

/** Wraps a component so that its code is loaded when it is first shown. */
export function lazy<Props extends object>(
  description: string,
  load: () => Promise<FunctionComponent<Props>>,
): FunctionComponent<Props> {
  let loaded: { readonly Loaded?: FunctionComponent<Props> } = {};
  return (props) => {
    const [{ Loaded, failure }, setState] = useState<typeof loaded & { failure?: Failure }>(loaded);
    useEffect(() => {
      load().then(
        (component) => setState((loaded = { Loaded: component })),
        () =>
          setState({
            failure: { code: "unavailable", message: `cannot load ${description}`, hint: "reload the page" },
          }),
      );
    }, []);
    return Loaded === undefined ? (
      <LoadingOrFailure failure={failure} description={description} />
    ) : (
      <Loaded {...props} />
    );
  };
}
