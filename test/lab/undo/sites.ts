// Describes two sites whose data is in several places, for restores and copies of whole stacks. Each write is an upload,
// and then a row that names it.

import { expect } from "vitest";
import { type Content, get, imageOf, on, OVER_HTTP, routeOf, type Site } from "./applications.ts";

/** The upload goes to a volume, its receipt to a host's folder, and the row to PostgreSQL on another node. */
const ORDERS = `import { readdirSync, writeFileSync } from "node:fs";
const sql = new Bun.SQL("postgres://postgres@db:5432/app"); export default {
  async fetch(request) {
    const id = new URL(request.url).searchParams.get("id");
    if (id === null) {
      const rows = (await sql.unsafe("SELECT id FROM orders").values()).flat();
      const receipts = new Set(readdirSync("/receipts"));
      return Response.json({ version: 1, rows, files: readdirSync("/uploads").filter((name) => receipts.has(name)).map(Number) });
    }
    writeFileSync("/uploads/" + id, "picture");
    writeFileSync("/receipts/" + id, "paid");
    await sql\`INSERT INTO orders VALUES (\${Number(id)})\`;
    return new Response("saved");
  },
};`;

/** Version 2 has a migration that adds a column. Without `hasFolder`, the receipts are in a volume. */
export function orders(hasFolder = true): Site {
  return {
    ...OVER_HTTP,
    images: ["postgres15"],
    writeProject(project, version) {
      const psql = "psql -h db -U postgres app -c";
      const migration = `${psql} 'CREATE TABLE IF NOT EXISTS orders (id integer)' && ([ $$VER = 1 ] || ${psql} 'ALTER TABLE orders ADD IF NOT EXISTS total integer')`;
      const db = {
        image: imageOf(project, "postgres15-1"),
        environment: { POSTGRES_DB: "app" },
        volumes: ["data:/var/lib/postgresql/data"],
        healthcheck: { test: "pg_isready -h 127.0.0.1 -U postgres", interval: "1s", start_period: "1m" },
        deploy: on("n1"),
      };
      const migrate = {
        image: imageOf(project, `postgres15-${version}`),
        command: ["sh", "-c", migration],
        restart: "no",
        depends_on: { db: { condition: "service_healthy" } },
      };
      const web = {
        "x-davit": { function: "./orders.ts", ingress: routeOf(project, 8080) },
        user: "root",
        volumes: ["uploads:/uploads", `${hasFolder ? `/srv/${project.name}` : "receipts"}:/receipts`],
        depends_on: { db: { condition: "service_healthy" }, migrate: { condition: "service_completed_successfully" } },
        deploy: on("n2"),
      };
      const volumes = { data: {}, uploads: {}, ...(!hasFolder && { receipts: {} }) };
      project.write("orders.ts", ORDERS);
      project.write("compose.yaml", { services: { db, migrate, web }, volumes });
    },
  };
}

/** It loads only the database layer of WordPress, so that the lab's hosts keep up with the writes. */
const UPLOAD = `<?php
define('SHORTINIT', true);
require '/var/www/html/wp-load.php';
$folder = '/var/www/html/wp-content/uploads';
if (isset($_GET['id'])) {
  $id = (int) $_GET['id'];
  is_dir($folder) || @mkdir($folder);
  $row = ['post_type' => 'attachment', 'post_title' => $id, 'post_content' => '', 'post_excerpt' => '', 'to_ping' => '', 'pinged' => '', 'post_content_filtered' => ''];
  if (!file_put_contents("$folder/$id", 'picture') || !$wpdb->insert($wpdb->posts, $row)) http_response_code(500);
  exit;
}
$rows = $wpdb->get_col("SELECT post_title FROM $wpdb->posts WHERE post_type = 'attachment'");
$files = array_values(array_diff(scandir($folder), ['.', '..']));
echo json_encode(['version' => 1, 'rows' => array_map('intval', $rows), 'files' => array_map('intval', $files)]);`;

const NGINX = `server { listen 80; root /var/www/html; index index.php;
  location = /upload { root /; rewrite ^ /upload.php break; include fastcgi.conf; fastcgi_pass app:9000; }
  location ~ \\.php$ { include fastcgi.conf; fastcgi_pass app:9000; } }`;

/** MariaDB keeps its data in a folder of the project, on another node than the uploads. */
export const wordpress: Site = {
  images: ["mariadb", "wordpress", "nginx"],
  writeProject(project) {
    const db = { image: imageOf(project, "mariadb-1"), volumes: ["./data:/var/lib/mysql"], deploy: on("n1") };
    const app = {
      image: imageOf(project, "wordpress-1"),
      environment: { DB_HOST: "db" },
      volumes: ["html:/var/www/html", "./upload.php:/upload.php:ro"],
      depends_on: ["db"],
      deploy: on("n2"),
    };
    const web = {
      image: imageOf(project, "nginx-1"),
      volumes: ["html:/var/www/html:ro", "./nginx.conf:/etc/nginx/conf.d/default.conf:ro"],
      depends_on: ["app"],
      "x-davit": { ingress: routeOf(project, 80) },
    };
    project.write("upload.php", UPLOAD);
    project.write("nginx.conf", NGINX);
    project.write("compose.yaml", { services: { db, app, web }, volumes: { html: {} } });
  },
  async install(project) {
    const form = "weblog_title=Harbour&user_name=ann&admin_password=pw&admin_password2=pw&admin_email=ann@example.test";
    await get(project, "wp-admin/install.php?step=2", new URLSearchParams(form));
    expect(await get(project, "wp-links-opml.php")).toContain("Links for Harbour");
    return true;
  },
  write: (project, id) => get(project, `upload?id=${id}`),
  async read(project) {
    expect(await get(project, "wp-links-opml.php")).toContain("Links for Harbour");
    return JSON.parse(await get(project, "upload")) as Content & { version: number };
  },
};
