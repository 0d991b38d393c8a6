// Defines the layers inside the large modules. A folder may import only itself and the layers below its own, so two
// folders of one layer do not know each other. The files directly in a module are above all its folders: they connect
// them. ARCHITECTURE.md shows this table.

type Layers = readonly (readonly string[])[];

/** The folders of each module, from the lowest layer up. Subfolders count as part of their folder. */
export const LAYERS: Readonly<Record<string, Layers>> = {
  "src/cli": [["connection"], ["base"], ["arguments", "render"], ["help", "operations"], ["commands"]],
  // What two subjects share belongs in operations.
  "src/cli/commands": [
    [
      "access",
      "cluster",
      "dashboard",
      "docker",
      "export",
      "functions",
      "images",
      "init",
      "monitoring",
      "network",
      "nodes",
      "services",
      "stacks",
      "standby",
      "swarm",
      "upgrade",
      "volumes",
    ],
  ],
  "src/api": [["backend"], ["server"], ["views"], ["handlers"], ["confined"]],
  "src/coordinator": [
    ["base"],
    ["agent-client", "controllers", "documents"],
    ["dashboard", "images", "notifications", "sessions", "usage", "volumes"],
    ["keys", "monitoring", "scheduler"],
    ["control"],
    ["certificates", "cluster-backups", "nodes", "state-backups"],
    ["pair"],
    ["restore"],
  ],
  "src/core": [
    ["base"],
    ["model"],
    ["facts"],
    ["backups"],
    ["grants", "ingress", "lease", "mesh", "pair", "usage"],
    ["protocol"],
    ["logs", "place"],
    ["assignments", "autoscale", "routes", "volumes"],
    ["plan"],
    ["commands"],
    ["confinement", "problems", "volume-history"],
    ["notifications", "restore"],
  ],
  "workers/agent": [
    ["os"],
    ["copy", "fence", "host"],
    ["volumes"],
    ["engine"],
    ["plan", "program"],
    ["logs"],
    ["state"],
    ["network", "session", "tasks"],
    ["monitors", "peers"],
    ["swap"],
    ["sleep"],
    ["control"],
    ["images", "trial"],
    ["http"],
  ],
};

/** Returns the folder of `parent` that holds the path, or "" for a file directly in `parent`. */
export function folderIn(parent: string, path: string): string {
  const [first = "", ...rest] = path.slice(parent.length + 1).split("/");
  return rest.length === 0 ? "" : first;
}

/** Says why the layers forbid that the file imports the target. */
export function layerViolation(path: string, target: string): string | undefined {
  for (const [module, layers] of Object.entries(LAYERS)) {
    if (![path, target].every((file) => file.startsWith(`${module}/`))) continue;
    const [from, to] = [folderIn(module, path), folderIn(module, target)];
    const layerOf = (folder: string): number => [...layers, [""]].findIndex((layer) => layer.includes(folder));
    const unknown = [from, to].find((folder) => layerOf(folder) < 0);
    if (unknown !== undefined) return `${module}/${unknown} is in no layer (test/tidy/layers.ts)`;
    if (from !== to && layerOf(to) >= layerOf(from))
      return `${target} is not below ${module}/${from}: move what both need to a lower layer (test/tidy/layers.ts)`;
  }
  return undefined;
}

/** Renders a line for each module that has more than one layer, from the top down. */
export function renderLayers(): readonly string[] {
  return Object.entries(LAYERS)
    .filter(([, layers]) => layers.length > 1)
    .map(
      ([module, layers]) =>
        `${module} ${layers
          .map((layer) => layer.join(" "))
          .toReversed()
          .join(" > ")}`,
    );
}
