// A PHP project for the tests of edited folders.

import type { Cluster } from "../harness/cluster.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

export const COMMIT = "git init -q && git add -A && git -c user.name=Ann -c user.email=ann@shop.test commit -qm edit";
export const DEPLOY = "davit deploy --no-wait-monitor";
export const ALARM = /warning: your changes|danger/;

export function page(text: string): string {
  return `<?php echo '${text};';`;
}

/** PHP serves /var/www, and does not start with a broken page. */
export function phpSite(
  cluster: Cluster,
  name: string,
  volumes: readonly string[],
  files: Readonly<Record<string, string>>,
  more: object = {},
) {
  const site = new ProjectFolder(cluster, name);
  const command = ["sh", "-c", "php -l index.php && exec php -S 0.0.0.0:8000"];
  const web = {
    image: `${cluster.lab.registry}/apps:php-1`,
    command,
    working_dir: "/var/www",
    init: true,
    volumes,
    ...more,
  };
  site.write("compose.yaml", { name, services: { web } });
  for (const [path, text] of Object.entries(files)) site.write(path, text);
  const inTask = (line: string): Promise<string> => site.must(`davit exec web sh -c '${line}'`);
  return { site, inTask, files: async () => (await inTask("find . -type f | cut -c3- | sort")).split("\n") };
}
