// Starts the dashboard: logs in, watches the cluster and renders the page that the URL names.

import { type FunctionComponent, render, type VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { displayName } from "../model/stacks.ts";
import { actorName, FailureNotice, href, lazy, NotFound, type PageProps, titleOf } from "./components/components.tsx";
import { closeDialogs, Dialogs, toastStore } from "./components/dialog.tsx";
import {
  clusterStore,
  isAdmin,
  watchCluster,
  mayDeploy,
  isUnconfined,
  connectionErrorStore,
  usageStore,
  versionStore,
} from "./data/live.ts";
import { IS_SERVED_BY_INGRESS, logIn, logOut } from "./data/socket.ts";
import { Store, useStore } from "./data/store.ts";
import { Overview } from "./pages/overview.tsx";

type Page = {
  readonly path: string;
  readonly title: string;
  readonly View: FunctionComponent<PageProps>;
  readonly isShownInMenu?: () => boolean;
};

/** Loads a page's code only when the page is first opened, so that the initial bundle stays small. */
const lazyPage = (load: () => Promise<Page["View"]>): Page["View"] => lazy("the page", load);

/** The pages under each heading of the menu. */
const MENU: Readonly<Record<string, readonly Page[]>> = {
  Look: [
    { path: "", title: "Overview", View: Overview },
    { path: "tasks", title: "Tasks", View: lazyPage(async () => (await import("./pages/tasks.tsx")).Tasks) },
    { path: "logs", title: "Logs", View: lazyPage(async () => (await import("./pages/logs-page.tsx")).LogsPage) },
    { path: "events", title: "Events", View: lazyPage(async () => (await import("./pages/lists.tsx")).Events) },
  ],
  Run: [
    { path: "stacks", title: "Stacks", View: lazyPage(async () => (await import("./pages/stacks.tsx")).Stacks) },
    {
      path: "services",
      title: "Services",
      View: lazyPage(async () => (await import("./pages/service.tsx")).ServicePage),
    },
    { path: "jobs", title: "Jobs", View: lazyPage(async () => (await import("./pages/jobs.tsx")).Jobs) },
    { path: "images", title: "Images", View: lazyPage(async () => (await import("./pages/images.tsx")).Images) },
    {
      path: "deploy",
      title: "Deploy",
      View: lazyPage(async () => (await import("./pages/deploy.tsx")).Deploy),
      isShownInMenu: mayDeploy,
    },
  ],
  Data: [
    { path: "volumes", title: "Volumes", View: lazyPage(async () => (await import("./pages/volumes.tsx")).Volumes) },
    { path: "backups", title: "Backups", View: lazyPage(async () => (await import("./pages/volumes.tsx")).Backups) },
    { path: "secrets", title: "Secrets", View: lazyPage(async () => (await import("./pages/secrets.tsx")).Secrets) },
  ],
  "Set up": [
    { path: "nodes", title: "Nodes", View: lazyPage(async () => (await import("./pages/nodes.tsx")).Nodes) },
    {
      path: "certificates",
      title: "Certificates",
      View: lazyPage(async () => (await import("./pages/lists.tsx")).Certificates),
    },
    {
      path: "notifications",
      title: "Notifications",
      View: lazyPage(async () => (await import("./pages/notifications.tsx")).Notifications),
      isShownInMenu: isUnconfined,
    },
    {
      path: "audit",
      title: "Audit log",
      View: lazyPage(async () => (await import("./pages/lists.tsx")).Audit),
      isShownInMenu: isAdmin,
    },
  ],
};
const PAGES = Object.values(MENU).flat();
const LOGIN_PREFIX = "#login=";
const INVITATION_PREFIX = "#invitation=";
const Login = lazy("the login", async () => (await import("./pages/login.tsx")).Login);

const pathStore = new Store<readonly string[]>([]);

function renderMenu(current: Page | undefined): readonly VNode[] {
  return Object.entries(MENU).map(([heading, pages]) => (
    <div role="group" aria-label={heading}>
      <small aria-hidden>{heading}</small>
      {pages
        .filter((page) => page.isShownInMenu?.() !== false)
        .map((page) => (
          <a href={href(page.path)} aria-current={page === current && "page"}>
            {page.title}
          </a>
        ))}
    </div>
  ));
}

/** Only a narrow window shows the button, and hides the links until it is pressed. */
function Menu({ current }: { readonly current: Page | undefined }): VNode {
  const [isOpen, setIsOpen] = useState(false);
  return (
    <>
      <button class="menu" aria-expanded={isOpen} onClick={() => setIsOpen(!isOpen)}>
        Menu
      </button>
      <nav aria-label="Pages" onClick={() => setIsOpen(false)}>
        {renderMenu(current)}
      </nav>
    </>
  );
}

/**
 * Renders the menu and the current page. The bare `useStore(usageStore)` call re-renders the page whenever new usage
 * data arrives.
 */
function App(): VNode {
  const [path = "", name = "", tab = ""] = useStore(pathStore);
  const cluster = useStore(clusterStore);
  const connectionError = useStore(connectionErrorStore);
  const caller = useStore(versionStore)?.caller;
  useStore(usageStore);
  const page = PAGES.find((entry) => entry.path === path);
  const problemCount = cluster?.problems.size ?? 0;
  const task = cluster?.tasks.get(name);
  const resourceName = task === undefined ? titleOf(path, name) : displayName(task);
  const title = `${problemCount > 0 ? `(${problemCount}) ` : ""}${resourceName || (page?.title ?? "Not found")} · davit`;
  useEffect(() => void (document.title = title), [title]);
  if (IS_SERVED_BY_INGRESS && connectionError?.code === "unauthenticated") return <Login />;
  return (
    <>
      <header>
        <b class="row tight brand">
          <img src="/icon.svg" alt="" width={24} height={24} />
          davit
        </b>
        {cluster && <Menu current={page} />}
        {cluster && (
          <span class="dim end">
            {actorName(caller?.name ?? "")}: {caller?.role}
            {caller?.stack && ` of ${caller.stack}`} · {connectionError === undefined ? "live" : "not connected"}
          </span>
        )}
        {cluster && IS_SERVED_BY_INGRESS && <LogoutButton />}
      </header>
      <main tabIndex={-1}>
        {cluster === undefined && (
          <h1 class="heading">{connectionError === undefined ? "Connecting to the coordinator…" : "Not connected"}</h1>
        )}
        <div class="connection-error">
          <FailureNotice failure={connectionError}>
            {cluster && <p>This page shows the last known state, and keeps trying to connect.</p>}
          </FailureNotice>
        </div>
        {cluster &&
          (page === undefined ? (
            <NotFound description="such page" />
          ) : (
            <page.View key={name} cluster={cluster} name={name} tab={tab} />
          ))}
        <Dialogs />
      </main>
    </>
  );
}

function LogoutButton(): VNode {
  const showFailure = (): void => toastStore.set("Not logged out: the coordinator does not answer");
  return <button onClick={() => void logOut().catch(showFailure)}>Log out</button>;
}

function currentPath(): readonly string[] {
  try {
    // Drop the query string, which holds the filter of the logs page.
    return location.hash.slice(2).replace(/\?.*/, "").split("/").map(decodeURIComponent);
  } catch {
    return [location.hash];
  }
}

function handleHashChange(): void {
  if ([LOGIN_PREFIX, INVITATION_PREFIX].some((prefix) => location.hash.startsWith(prefix))) return location.reload();
  const [previousPath, path] = [pathStore.value, currentPath()];
  pathStore.set(path);
  closeDialogs();
  if (previousPath[0] === path[0] && previousPath[1] === path[1]) return;
  // reset focus and scroll position as a page load would, but skip the menu
  document.querySelector("main")?.focus();
  scrollTo(0, 0);
}

function focusFilterOnSlash(event: KeyboardEvent): void {
  if (event.key !== "/" || (event.target as Element).matches("input, textarea")) return;
  event.preventDefault();
  document.querySelector<HTMLElement>("[type=search]")?.focus();
}

if (!IS_SERVED_BY_INGRESS && location.hash.startsWith(LOGIN_PREFIX)) {
  await logIn(location.hash.slice(LOGIN_PREFIX.length)).catch(() => undefined);
  history.replaceState(null, "", "#/");
}
pathStore.set(currentPath());
addEventListener("hashchange", handleHashChange);
addEventListener("keydown", focusFilterOnSlash);
document.body.replaceChildren();
if (location.hash.startsWith(INVITATION_PREFIX)) {
  render(<Login invitation={location.hash.slice(INVITATION_PREFIX.length)} />, document.body);
} else {
  render(<App />, document.body);
  void watchCluster();
}
