// Describes the images REGISTRY/apps:KIND-1 and KIND-2, and pushes them to a lab's registry. They declare ports, volumes
// and entrypoints as the official images do. The two versions differ only in the variable VER.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Lab } from "../harness/lab.ts";
import { buildLayers, layerPath } from "./layers.ts";

type Image = {
  /** They lie on the layer `shell`. */
  readonly layers: readonly string[];
  readonly entrypoint?: readonly string[];
  readonly command: readonly string[];
  readonly ports?: readonly string[];
  readonly volumes?: readonly string[];
  readonly stopSignal?: string;
  /** The command of its HEALTHCHECK. */
  readonly check?: readonly string[];
};
type Descriptor = { readonly mediaType: string; readonly size: number; readonly digest: string };

const PHP: Image = { layers: ["php"], command: ["php-fpm", "-y", "/etc/php-fpm.conf"], ports: ["9000/tcp"] };
const REDIS: Image = {
  layers: ["redis"],
  entrypoint: ["start-redis"],
  command: ["redis-server", "--protected-mode", "no", "--dir", "/data", "--appendonly", "yes"],
  ports: ["6379/tcp"],
  volumes: ["/data"],
};
const POSTGRES_15: Image = {
  layers: ["postgres", "postgres-entrypoint"],
  entrypoint: ["docker-entrypoint.sh"],
  command: ["postgres"],
  ports: ["5432/tcp"],
  volumes: ["/var/lib/postgresql/data"],
  stopSignal: "SIGINT",
};
const IMAGES: Readonly<Record<string, Image>> = {
  base: { layers: ["php", "redis", "mariadb-client"], command: ["sh"] },
  nginx: { layers: ["nginx"], command: ["nginx", "-g", "daemon off;"], ports: ["80/tcp"] },
  // Like the official image, it has a first page.
  welcome: {
    layers: ["nginx"],
    command: ["sh", "-c", "echo Welcome >/var/www/html/index.html; exec nginx -g 'daemon off;'"],
    ports: ["80/tcp"],
  },
  apache: { layers: ["apache"], command: ["apache2", "-DFOREGROUND"], ports: ["80/tcp"] },
  python: { layers: ["python"], command: ["python3"] },
  gunicorn: { layers: ["python"], command: ["gunicorn", "-b", "0.0.0.0:8000", "-w", "2", "app"], ports: ["8000/tcp"] },
  node: { layers: ["node"], command: ["node"] },
  php: PHP,
  wordpress: { ...PHP, layers: ["php", "wordpress"], entrypoint: ["start-wordpress"], volumes: ["/var/www/html"] },
  mariadb: {
    layers: ["mariadb-client", "mariadb"],
    entrypoint: ["start-mariadb"],
    command: ["mariadbd"],
    ports: ["3306/tcp"],
    volumes: ["/var/lib/mysql"],
  },
  redis: REDIS,
  checked: { ...REDIS, check: ["redis-cli", "-e", "ping"] },
  valkey: { ...REDIS, layers: ["redis", "glibc", "valkey"] },
  postgres15: POSTGRES_15,
  postgres18: {
    ...POSTGRES_15,
    layers: ["glibc", "postgres-entrypoint", "postgres-18"],
    volumes: ["/var/lib/postgresql"],
  },
  postgres: {
    layers: ["postgres"],
    entrypoint: ["start-postgres"],
    command: ["postgres"],
    ports: ["5432/tcp"],
    volumes: ["/var/lib/postgresql/data"],
  },
  databases: { layers: ["postgres", "mariadb-client", "mariadb", "redis", "database-tools"], command: ["sh"] },
  rabbitmq: {
    layers: ["rabbitmq"],
    entrypoint: ["start-rabbitmq"],
    command: ["rabbitmq-server"],
    ports: ["4369/tcp", "5672/tcp", "15672/tcp", "25672/tcp"],
    volumes: ["/var/lib/rabbitmq"],
  },
  etcd: { layers: ["etcd"], command: ["etcd"], ports: ["2379/tcp", "2380/tcp"] },
  mosquitto: {
    layers: ["mosquitto"],
    command: ["mosquitto", "-c", "/mosquitto/config/mosquitto.conf"],
    ports: ["1883/tcp"],
  },
  dnsmasq: { layers: ["dnsmasq"], command: ["dnsmasq", "-k"], ports: ["53/tcp", "53/udp"] },
  traefik: { layers: ["traefik"], command: ["traefik"], ports: ["80/tcp"] },
};
const MEDIA = "application/vnd.docker";
const MANIFEST = `${MEDIA}.distribution.manifest.v2+json`;

export const ALL_LAYERS: readonly string[] = Object.values(IMAGES).flatMap(layersOf);

function layersOf(image: Image): readonly string[] {
  return ["shell", ...image.layers];
}

export async function request(lab: Lab, path: string, init: RequestInit): Promise<Response> {
  const ca = readFileSync(join(lab.directory, "registry", "ca.crt"), "utf8");
  const answer = await fetch(new URL(path, `https://${lab.registry}/v2/apps/`), { ...init, tls: { ca } });
  if (answer.ok || init.method === "HEAD") return answer;
  throw new Error(`the lab's registry refused ${path}: ${answer.status} ${await answer.text()}`);
}

async function pushBlob(lab: Lab, repository: string, type: string, body: Buffer<ArrayBuffer>): Promise<Descriptor> {
  const digest = `sha256:${Bun.SHA256.hash(body, "hex")}`;
  if (!(await request(lab, `/v2/${repository}/blobs/${digest}`, { method: "HEAD" })).ok) {
    const { headers } = await request(lab, `/v2/${repository}/blobs/uploads/`, { method: "POST" });
    await request(lab, `${headers.get("location")}&digest=${digest}`, { method: "PUT", body });
  }
  return { mediaType: `${MEDIA}.${type}`, size: body.length, digest };
}

function configOf(image: Image, version: number, layers: readonly Descriptor[]): string {
  const setOf = (keys: readonly string[] = []): object => Object.fromEntries(keys.map((key) => [key, {}]));
  return JSON.stringify({
    architecture: "amd64",
    os: "linux",
    config: {
      Entrypoint: image.entrypoint,
      Cmd: image.command,
      Env: ["PATH=/usr/sbin:/usr/bin:/bin", `VER=${version}`],
      ExposedPorts: setOf(image.ports),
      Volumes: setOf(image.volumes),
      StopSignal: image.stopSignal,
      Healthcheck: image.check && { Test: ["CMD", ...image.check] },
    },
    rootfs: { type: "layers", diff_ids: layers.map(({ digest }) => digest) },
  });
}

/** Pushes the images that the text of some Compose files names. */
export async function pushImages(lab: Lab, composeText: string): Promise<void> {
  const images = Object.entries(IMAGES).filter(([kind]) => composeText.includes(`/apps:${kind}-`));
  await buildLayers(images.flatMap(([, image]) => layersOf(image)));
  for (const [kind] of images) await pushVersions(lab, kind, "apps", [`${kind}-1`, `${kind}-2`]);
}

/** Pushes one version of a kind of image for each tag, such as a stand-in for an image of Docker Hub. */
export async function pushVersions(lab: Lab, kind: string, repository: string, tags: readonly string[]): Promise<void> {
  const image = IMAGES[kind];
  if (image === undefined) throw new Error(`there is no image of the kind ${kind}`);
  await buildLayers(layersOf(image));
  const push = (type: string, body: Buffer<ArrayBuffer>): Promise<Descriptor> => pushBlob(lab, repository, type, body);
  const layers = await Promise.all(
    layersOf(image).map((name) => push("image.rootfs.diff.tar", readFileSync(layerPath(name)))),
  );
  for (const [index, tag] of tags.entries()) {
    const config = await push("container.image.v1+json", Buffer.from(configOf(image, index + 1, layers)));
    const body = JSON.stringify({ schemaVersion: 2, mediaType: MANIFEST, config, layers });
    await request(lab, `/v2/${repository}/manifests/${tag}`, {
      method: "PUT",
      headers: { "content-type": MANIFEST },
      body,
    });
  }
}
