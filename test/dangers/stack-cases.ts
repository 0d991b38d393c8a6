// Brings about the dangers of stacks and services.

import { execSync } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { serve } from "#test/api/serving.ts";
import { localFolder, localProject } from "#test/cli/local-project.ts";
import { backedUpShop, composeStack, on, shopServices } from "#test/fakes/backed-up-cluster.ts";
import type { DangerCase } from "./case.ts";

const WEB = "web: {image: web, environment: {KEY: $KEY}}";
const SHARED = "networks: {shared: {external: true}}";

/** `next` is the Compose file of the command, without its name. */
async function deployed(first: string, next = first, files: Readonly<Record<string, string>> = {}) {
  const fileOf = (text: string) => `name: shop\n${text.startsWith("services") ? text : `services: {${text}}`}`;
  const project = await localProject("", { "compose.yaml": fileOf(first), ...files });
  await project.davit("deploy --detach");
  project.backend.clusterRepository.createVolumes();
  project.write("compose.yaml", fileOf(next));
  const options = { cwd: project.cwd, env: { PATH: `${project.cwd}/.docker:${process.env["PATH"]}` } };
  return { ...project, serving: project, options, command: "deploy --detach" };
}

export const STACK_CASES = {
  other_project: async () => {
    const serving = await localProject("");
    const folderOf = (name: string) =>
      `${localFolder({ "shop/compose.yaml": `services: {${name}: {image: ${name}}}` }).cwd}/shop`;
    await serving.davit("deploy --detach", { cwd: folderOf("web") });
    return { serving, command: "deploy --detach", options: { cwd: folderOf("blog") }, ignoresYes: true };
  },
  stack_replaced: () => deployed("web: {image: web}", "blog: {image: blog}"),
  other_env_files: async () => {
    const shop = await deployed(WEB, WEB, { ".env": "KEY=live", "other.env": "KEY=other" });
    return { ...shop, command: "deploy --detach --env-file other.env" };
  },
  value_lost: async () => {
    // A folder of this size is uploaded before the deployment.
    const file = "web: {image: web, environment: {KEY: $KEY}, volumes: ['./site:/site:ro']}";
    const shop = await deployed(WEB, file, { ".env": "KEY=live" });
    for (const name of ["a", "b", "c", "d"])
      shop.write(`site/${name}`, crypto.getRandomValues(new Uint8Array(60_000)).toHex().repeat(30));
    shop.write(".env", "");
    return shop;
  },
  older_commit: async () => {
    const shop = await deployed("web: {image: 'web:1'}");
    shop.commit("one");
    shop.commit("two");
    shop.write("compose.yaml", "name: shop\nservices: {web: {image: 'web:2'}}");
    await shop.davit("deploy --detach");
    execSync("git checkout -q HEAD~1", { cwd: shop.cwd });
    shop.write("compose.yaml", "name: shop\nservices: {web: {image: 'web:1'}}");
    return shop;
  },
  secret_in_image: async () => {
    const files = { Dockerfile: "FROM base\nCOPY . .", ".env": "KEY=live" };
    const shop = await deployed("web: {image: web}", "web: {build: ., image: team/web}", files);
    return { ...shop, command: "deploy --build --detach", outside: () => existsSync(join(shop.cwd, ".docker/calls")) };
  },
  no_backup: async () => {
    const serving = await serve({ model: backedUpShop() });
    serving.backend.clusterRepository.error = "the server is down";
    return { serving, command: "service update shop_web --image web:v2 --detach" };
  },
  backups_not_restored: async () => {
    const volumes = "volumes: {data: {x-davit: {backup: {repository: 'sftp:ann@nas.test:/b'}}}}";
    const shop = await deployed("db: {image: db}", `services: {db: {image: db, volumes: ['data:/data']}}\n${volumes}`);
    shop.backend.snapshotsOf = () => [{ id: "a", atMs: -1 }];
    return shop;
  },
  data_left_behind: () => {
    const fileOf = (volume: string) =>
      `services: {db: {image: db, volumes: ['${volume}:/data']}}\nvolumes: {${volume}: {}}`;
    return deployed(fileOf("data"), fileOf("renamed"));
  },
  stack_renamed: async () => {
    const file = "services: {db: {image: db, volumes: ['data:/data']}}\nvolumes: {data: {}}";
    const shop = await deployed(file);
    shop.write("compose.yaml", `name: store\n${file}`);
    return shop;
  },
  data_in_use: async () => {
    const shop = await deployed("db: {image: db}", "db: {image: db, volumes: [/srv/db:/data]}");
    shop.backend.placeOn = () => ({ hasFiles: true, writers: ["old-db"] });
    return shop;
  },
  edit_conflict: async () => {
    const file = "web: {image: web, volumes: ['./app:/app']}";
    const shop = await deployed(file, file, { "app/settings": "first" });
    shop.backend.writtenFiles.set("shop_app", [{ path: "settings", content: "file of a task" }]);
    shop.write("app/settings", "second");
    return shop;
  },
  name_leads_elsewhere: async () => {
    const file = `services: {db: {image: db, networks: [shared]}, app: {image: app, networks: [shared]}}\n${SHARED}`;
    const shop = await deployed(file);
    await shop.davit("deploy --detach --name prod");
    return { ...shop, command: "service rm shop_db --detach" };
  },
  name_lost: () => {
    const fileOf = (db: string) => `${db}: {image: db, expose: [5432]}, web: {image: web, environment: [DB_HOST=db]}`;
    return deployed(fileOf("db"), fileOf("postgres"));
  },
  database_port_public: async () => {
    // The coordinator finds this danger, and must do so before the image is built.
    const shop = await deployed("web: {image: web}", "web: {build: .}, db: {image: db, ports: ['5432:5432']}");
    const { nodeStatus } = shop.backend.model.state;
    for (const status of nodeStatus.values()) nodeStatus.set(status.id, { ...status, hasPublicAddress: true });
    return { ...shop, command: "deploy --build --detach", outside: () => existsSync(join(shop.cwd, ".docker/calls")) };
  },
  open_to_token: async () => {
    const shop = await deployed("web: {image: web}");
    await shop.client("POST /v1/tokens", { body: { name: "ci", role: "deployer", stack: "shop-pr*", confined: true } });
    expect((await shop.davit("deploy --detach --name shop-pr-1 --expires 1h")).code).toBe(0);
    return { ...shop, command: "deploy --detach --name shop-prod" };
  },
  data_expires: async () => {
    const fileOf = (volume: string) => `services: {db: {image: db, volumes: ['data:/d']}}\nvolumes: {data: ${volume}}`;
    const shop = await deployed("db: {image: db}", fileOf("{}"));
    await shop.davit("deploy --detach --name preview --expires 1h");
    shop.write("compose.yaml", `name: shop\n${fileOf("{external: true, name: preview_data}")}`);
    await shop.davit("deploy --detach");
    return { ...shop, command: "stack rm shop --detach" };
  },
  rollback_goes_further: async () => {
    const next = "services: {web: {image: web}, db: {image: db, volumes: ['data:/data']}}\nvolumes: {data: {}}";
    const shop = await deployed("web: {image: web}", next);
    await shop.davit("deploy --detach");
    return { ...shop, command: "rollback --detach" };
  },
  mixed_data: async () => {
    const folder = on("n2", "/srv/files:/files");
    const model = backedUpShop(folder).update(deployStack(composeStack("shop", shopServices("v2", folder))));
    return { serving: await serve({ model }), command: "stack rollback shop --data --detach", ignoresYes: true };
  },
  shared_database: async () => {
    const shop = await deployed("db: {image: db, volumes: [/srv/db:/data]}");
    shop.backend.databaseIn = () => ({ server: "PostgreSQL", isNested: false });
    return { ...shop, command: "scale shop_db=2 --detach" };
  },
} satisfies Record<string, DangerCase>;
