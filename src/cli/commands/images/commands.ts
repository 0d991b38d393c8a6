// Defines the `davit image` commands. `push`, `ls` and `rm` manage images that the cluster stores itself, so that no
// registry is needed. `outdated` checks whether registries have newer images for the services.

import { buildCommand } from "@stricli/core";
import { formatAge } from "#client/units.ts";
import type { ImageView } from "#contract/services/images.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { digestHex, shortReference } from "#core/model/services/image.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printResult, printJson } from "../../base/context.ts";
import { EXIT } from "../../base/exit-codes.ts";
import { stringFlag } from "../../base/flags.ts";
import { completeImageNames, variadicRefArgument, singleRefArgument } from "../../base/refs.ts";
import type { PushOptions } from "../../operations/images/push.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

const STACK_FLAG = stringFlag("STACK", "limit the image to this stack (default: all stacks)");

const push = buildCommand<PushOptions & { readonly json: boolean }, [string], CliContext>({
  docs: {
    brief: "send a local image or an archive to the cluster",
    fullDescription:
      "Sends an image of this machine's Docker, or an archive written by docker save, to the cluster. Only missing layers are sent, and an interrupted push resumes where it stopped. From the next deployment on, Compose files that use this name get this image.",
  },
  parameters: {
    positional: singleRefArgument("IMAGE", "name of a local image, FILE.tar, or - for standard input"),
    flags: {
      name: stringFlag("NAME", "image name in the cluster (default: the original name)"),
      stack: STACK_FLAG,
      json: JSON_FLAG,
    },
  },
  async func({ json, name, stack }, source) {
    const { describePushedImage: describePushed, pushImages } = await import("../../operations/images/push.ts");
    const options = { ...(name === undefined ? {} : { name }), ...(stack === undefined ? {} : { stack }) };
    const pushedImages = await pushImages(this, source, options);
    if (json) printJson(this, pushedImages);
    else for (const image of pushedImages) printResult(this, describePushed(image));
  },
});

const ls = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the images that the cluster stores" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const images = await client("GET /v1/images");
    if (json) return printJson(this, images);
    if (images.length === 0)
      return printResult(
        this,
        "there are no stored images to show; send one with `davit image push` or `davit deploy --build`",
      );
    const rows = images.map((image) => [
      shortReference(image.reference),
      image.stack ?? "",
      image.platform,
      formatBytes(image.sizeBytes),
      `${formatAge(image.pushedAt, this.nowMs())} ago`,
      image.services.join(", "),
      stateOf(image),
    ]);
    printResult(
      this,
      renderTable(["IMAGE", "STACK", "PLATFORM", "SIZE", "PUSHED", "SERVICES", "STATE"], rows, tableWidth(this)),
    );
  },
});

function stateOf({ isCurrent, isComplete }: ImageView): string {
  return `${isCurrent ? "current" : "earlier"}${isComplete ? "" : ", not on the coordinator: push it again"}`;
}

const rm = buildCommand<{ readonly stack?: string }, string[], CliContext>({
  docs: {
    brief: "remove images from the cluster",
    fullDescription:
      "Removes images from the coordinator and all nodes. If a stored version of a service still uses an image, the image is only untagged, and is deleted together with that version. Unused images are also removed automatically.",
  },
  parameters: {
    positional: variadicRefArgument("IMAGE", "names of images", completeImageNames),
    flags: { stack: STACK_FLAG },
  },
  async func(flags, ...names) {
    const client = await this.client();
    for (const name of names) {
      const retainedImages = await client("DELETE /v1/images/{name}", { name, ...flags });
      printResult(this, `${name} removed`);
      for (const { reference, services } of retainedImages)
        printResult(
          this,
          `  ${shortReference(reference)} stays while versions of ${services.join(", ") || "other stacks' services"} need it`,
        );
    }
  },
});

const outdated = buildCommand<{ readonly stack?: string; readonly json: boolean }, [], CliContext>({
  docs: {
    brief: "list the services whose tag has a newer image in its registry",
    fullDescription:
      "Lists the services whose tag has a newer image in its registry. Nodes ask with HEAD requests, which do not count against Docker Hub's pull limit. Exits with code 5 if a service has a recorded digest but its registry does not answer.",
  },
  parameters: { flags: { stack: { ...STACK_FLAG, brief: "only the services of this stack" }, json: JSON_FLAG } },
  async func({ json, ...filter }) {
    const client = await this.client();
    if (filter.stack !== undefined) await client("GET /v1/stacks/{name}", { name: filter.stack });
    const checks = await client("GET /v1/image-checks", filter);
    const failedChecks = checks.filter(({ state }) => state === "unknown");
    if (failedChecks.some(({ digest }) => digest !== undefined)) this.process.exitCode = EXIT.unavailable;
    if (json) return printJson(this, checks);
    for (const { service, image, reason } of failedChecks)
      printInfo(this, `warning: ${service}: cannot check ${image}: ${reason}`);
    const rows = checks
      .filter(({ state }) => state === "outdated")
      .map(({ service, image, digest, latestDigest }) => [service, image, shortHex(digest), shortHex(latestDigest)]);
    if (failedChecks.length > 0 && failedChecks.length === checks.length)
      return printResult(this, "no image could be checked");
    if (rows.length === 0)
      return printResult(this, `no newer image was found; services checked: ${checks.length - failedChecks.length}`);
    printResult(this, renderTable(["SERVICE", "IMAGE", "RUNNING", "LATEST"], rows, tableWidth(this)));
    printInfo(this, "to update them, run `davit deploy --pull` in the folder of their stack");
  },
});

function shortHex(digest = ""): string {
  return digestHex(digest).slice(0, 12);
}

export const IMAGE_COMMANDS: Commands = { push, ls, rm, outdated };
