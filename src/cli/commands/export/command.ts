// Defines `davit export`, which has two formats: a deployed stack as a Compose project, or a local Compose file as
// manifests for Kubernetes.

import { buildCommand } from "@stricli/core";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, JSON_FLAG } from "../../base/context.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { COMPOSE_FLAGS } from "../../operations/load/compose-files.ts";
import { exportToKubernetes, KUBERNETES_FLAGS, type KubernetesFlags } from "./kubernetes.ts";

type Flags = KubernetesFlags & { readonly compose: boolean; readonly kubernetes: boolean; readonly data: boolean };

const FLAGS_OF_COMPOSE = ["compose", "name", "output", "data", "json"];
const COMPOSE_HINT = "run `davit export --compose --name STACK -o DIR`";

export const exportStack = buildCommand<Flags, [], CliContext>({
  docs: {
    brief: "write a deployed stack as a Compose project, or convert one to Kubernetes",
    fullDescription:
      "With --compose, writes the Compose file that a stack was deployed from and its mounted files to an empty directory, and names later changes. Variables and secrets are named, not written. It takes only --name, --output, --data and --json. With --kubernetes, converts local Compose files to manifests and prints them. Settings that cannot be converted are listed on standard error and at the top of the manifests. See davit help export and davit help kubernetes.",
  },
  parameters: {
    aliases: { f: "file", o: "output" },
    flags: {
      compose: booleanFlag("export the deployed stack --name as a Compose project"),
      data: booleanFlag("with --compose: add the data and the built images, and a script that loads them into Docker"),
      kubernetes: booleanFlag("export to Kubernetes"),
      output: stringFlag("DIR", "write the project, or one file per manifest, to this directory"),
      ...COMPOSE_FLAGS,
      ...KUBERNETES_FLAGS,
      json: { ...JSON_FLAG, brief: "print {manifests, notes} as JSON, or with --compose {directory, warnings}" },
    },
  },
  async func(flags) {
    if (flags.compose === flags.kubernetes)
      throw new DavitError("invalid_input", "the export needs one format, --compose or --kubernetes", {
        hint: `${COMPOSE_HINT}, or \`davit export --kubernetes\``,
      });
    if (flags.kubernetes && flags.data)
      throw new DavitError("invalid_input", "an export to Kubernetes has no data", {
        hint: "leave out --data, and copy each volume with `davit volume export VOLUME`",
      });
    if (flags.kubernetes) return await exportToKubernetes(this, flags);
    rejectOtherFlags(flags);
    const { name, output, data, json } = flags;
    if (!name || !output)
      throw new DavitError("invalid_input", `the export needs ${name ? "--output" : "--name"}`, { hint: COMPOSE_HINT });
    const { exportProject } = await import("./compose-project.ts");
    await exportProject(this, { name, output, data, json });
  },
});

function rejectOtherFlags(flags: Flags): void {
  const others = Object.entries(flags)
    .filter(([flag, value]) => !FLAGS_OF_COMPOSE.includes(flag) && value !== undefined && value !== false)
    .map(([flag]) => `--${flag.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`);
  if (others.length === 0) return;
  throw new DavitError("invalid_input", `--compose reads the deployed stack, and cannot use ${others.join(", ")}`, {
    hint: COMPOSE_HINT,
  });
}
