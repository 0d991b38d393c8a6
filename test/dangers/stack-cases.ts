// Brings about the dangers of stacks and services.

import { localProject } from "#test/cli/local-project.ts";
import type { DangerCase } from "./case.ts";

async function deployed(services: string, files: Readonly<Record<string, string>> = {}) {
  const project = await localProject(services, files);
  await project.davit("deploy --detach");
  return { ...project, serving: project, options: { cwd: project.cwd } };
}

export const STACK_CASES = {
  shared_database: async () => {
    const shop = await deployed("db: {image: db, volumes: [/srv/db:/data]}");
    shop.backend.databaseIn = () => ({ server: "PostgreSQL", isNested: false });
    return { ...shop, command: "scale shop_db=2 --detach" };
  },
} satisfies Record<string, DangerCase>;
