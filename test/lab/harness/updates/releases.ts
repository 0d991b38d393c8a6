// Takes applications of real programs, with plain Compose files, through good and broken releases under load.

import { cpSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { pushImages } from "../../apps/images.ts";
import type { Cluster } from "../cluster.ts";
import type { Lab } from "../lab.ts";
import { Site } from "./site.ts";

/** `version` chooses one of two images, and `database` is a setting of the database. */
type Release = { readonly name: string; readonly version: number; readonly database: number };
type Parts = { readonly image: (kind: string, version?: number) => string; readonly route: (port: number) => object };
type Application = {
  readonly services: (release: Release, parts: Parts) => object;
  readonly nginx?: string;
  readonly publishedPort?: number;
};

const file = (name: string) => `./${name}:/${name}:ro`;
const store = ({ image }: Parts) => ({
  image: image("python"),
  command: "python3 /store.py",
  volumes: [file("store.py"), "data:/data"],
});
const gunicorn = ({ name, version }: Release, { image }: Parts) => ({
  image: image("gunicorn", version),
  environment: { RELEASE: name },
  volumes: [file("app.py")],
});
const nginx = ({ image, route }: Parts, ...volumes: string[]) => ({
  image: image("nginx"),
  volumes: ["./nginx.conf:/etc/nginx/conf.d/default.conf:ro", ...volumes],
  depends_on: ["app"],
  ...route(80),
});
const node = (image: string, environment: object) => ({
  image,
  command: "node /server.mjs",
  environment,
  volumes: [file("server.mjs")],
});

export const APPLICATIONS = {
  "nginx-gunicorn": {
    nginx: "server { listen 80; location /static/ { root /; } location / { proxy_pass http://app:8000; } }",
    services: (release, parts) => ({
      web: nginx(parts, "static:/static:ro"),
      app: {
        ...gunicorn(release, parts),
        command: 'sh -c "cp /app.py /static/app.txt && exec gunicorn -b 0.0.0.0:8000 -w 2 app"',
        volumes: [file("app.py"), "static:/static"],
      },
      store: store(parts),
    }),
  },
  "nginx-php-mariadb": {
    nginx:
      "server { listen 80; location / { fastcgi_pass app:9000; include fastcgi.conf; fastcgi_param SCRIPT_FILENAME /index.php; } }",
    services: ({ name, version, database }, parts) => ({
      web: nginx(parts),
      app: {
        image: parts.image("php", version),
        command: 'sh -c "php /index.php && exec php-fpm -y /etc/php-fpm.conf"',
        environment: { RELEASE: name },
        volumes: [file("index.php")],
        depends_on: ["db"],
      },
      db: { image: parts.image("mariadb"), environment: { SETTING: `${database}` }, volumes: ["data:/var/lib/mysql"] },
    }),
  },
  "frontend-node-api": {
    services: ({ name, version }, parts) => ({
      web: { ...node(parts.image("node"), { NEXT: "http://app:8000" }), ...parts.route(8000) },
      app: node(parts.image("node", version), { NEXT: "http://store:8000", RELEASE: name }),
      store: store(parts),
    }),
  },
  "routed-gunicorn": {
    services: (release, parts) => ({ app: { ...gunicorn(release, parts), ...parts.route(8000) }, store: store(parts) }),
  },
  "published-sqlite": {
    publishedPort: 8098,
    services: ({ name, version }, parts) => ({
      app: {
        ...store(parts),
        image: parts.image("python", version),
        environment: { RELEASE: name },
        ports: ["8098:8000"],
      },
    }),
  },
} satisfies Readonly<Record<string, Application>>;

export type ApplicationName = keyof typeof APPLICATIONS;

export function pushApplications(lab: Lab, kinds = ["python", "gunicorn", "nginx", "php", "mariadb", "node"]) {
  return pushImages(lab, kinds.map((kind) => `/apps:${kind}-`).join());
}

/** Returns a project folder with the programs of all applications. */
export function openSite(cluster: Cluster, name: string, publishedPort?: number): Site {
  const site = new Site(cluster, name, false, publishedPort);
  cpSync(join(import.meta.dirname, "applications"), site.path, { recursive: true });
  return site;
}

/** Each release is `good`, `database` (which restarts it), `broken` or `answers-500`. Returns the requests that failed. */
export async function runReleases(
  cluster: Cluster,
  name: ApplicationName,
  kinds: readonly string[],
): Promise<string[]> {
  const application: Application = APPLICATIONS[name];
  const site = openSite(cluster, name, application.publishedPort);
  const parts: Parts = {
    image: (kind, version = 1) => `${cluster.lab.registry}/apps:${kind}-${version}`,
    route: (port) => ({ "x-davit": { ingress: [{ host: `${name}.test`, port }] } }),
  };
  const deploy = async (release: Release, exitCode: number): Promise<void> => {
    site.write("compose.yaml", { services: application.services(release, parts), volumes: { data: {}, static: {} } });
    const { stdout, stderr, ...result } = await site.run(`davit deploy${exitCode === 0 ? " --no-wait-monitor" : ""}`);
    expect(result.exitCode, `${release.name}: ${stdout}${stderr}`).toBe(exitCode);
  };
  let good: Release = { name: "first", version: 1, database: 0 };
  site.write("nginx.conf", application.nginx ?? "");
  await deploy(good, 0);
  await site.waitUntilServing();
  const { failures, count, longestMs, posted } = await site.visitDuring(async (answered) => {
    for (const [index, kind] of kinds.entries()) {
      const code = { ...good, name: `${kind}-${index}`, version: 3 - good.version };
      const next = kind === "database" ? { ...good, database: index + 1 } : code;
      const isGood = kind === "good" || kind === "database";
      await deploy(next, isGood ? 0 : 6);
      if (isGood) good = next;
      expect((await site.ask()).body).toBe(JSON.stringify(good.name));
      // A waiting client tries again only after seconds, and would meet the gap of a release that follows at once.
      await answered();
    }
  });
  process.stdout.write(`${name}: ${failures.length} of ${count} requests failed, longest ${longestMs} ms\n`);
  const notes: unknown = JSON.parse((await site.ask("/notes")).body);
  await site.remove();
  if (failures.length === 0) expect(notes).toEqual(posted);
  return failures;
}
