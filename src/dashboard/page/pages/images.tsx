// Renders the images that services use, with a check for newer ones, and the images that the cluster stores itself.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { shortImage } from "#client/units.ts";
import type { ImageCheckView, ImageView } from "#contract/services/images.ts";
import type { ServiceView } from "#contract/services/services.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { isServerlessFunction } from "#core/model/functions/function.ts";
import { digestHex, isClusterImage, shortReference } from "#core/model/services/image.ts";
import { PROGRAM_IMAGE } from "#core/model/services/program.ts";
import { sortedByName } from "../../model/cluster.ts";
import type { Status } from "../../model/status.ts";
import {
  Badge,
  FailureNotice,
  Heading,
  Links,
  LoadingOrFailure,
  type PageProps,
  RelativeTime,
} from "../components/components.tsx";
import { type DialogAction, DialogActionButton, useSubmission } from "../components/dialog.tsx";
import { Table } from "../components/table.tsx";
import { mayChange, useLastEvent, useQuery } from "../data/live.ts";
import { callApi } from "../data/socket.ts";

const CHECK_STATUSES = {
  current: ["good", "up to date"],
  outdated: ["warn", "newer image available"],
  unknown: ["quiet", "cannot be checked"],
} as const;

/** An image with the services that use it. All these services have the same image name and digest. */
type UsedImage = {
  readonly name: string;
  readonly services: readonly ServiceView[];
  readonly firstService: ServiceView;
};

export function Images(props: PageProps): VNode {
  return (
    <>
      <Heading title="Images" />
      <UsedImages {...props} />
      <h2>Stored in the cluster</h2>
      <StoredImages />
    </>
  );
}

/** Checks for newer images only when the user asks, because the check takes seconds and contacts external servers. */
function UsedImages({ cluster }: PageProps): VNode {
  const [checks, setChecks] = useState<readonly ImageCheckView[]>();
  const { isBusy, failure, submit } = useSubmission();
  const servicesByImage = Map.groupBy(
    sortedByName(cluster.services.values()).filter(
      (service) => !isServerlessFunction(service) && service.image !== PROGRAM_IMAGE,
    ),
    ({ image, imageDigest }) => `${shortImage(image)} ${imageDigest}`,
  );
  const rows = sortedByName<UsedImage>(
    [...servicesByImage].map(([name, services]) => ({ name, services, firstService: services[0] as ServiceView })),
  );
  return (
    <>
      <div class="row section">
        <h2>Used by services</h2>
        {rows.some(({ firstService }) => !isClusterImage(firstService.image)) && (
          <button onClick={() => submit(async () => setChecks(await callApi("GET /v1/image-checks", {})))}>
            {isBusy ? "Asking the registries…" : "Check for newer images"}
          </button>
        )}
      </div>
      <FailureNotice failure={failure} />
      {checks?.some(({ state }) => state === "outdated") && (
        <p class="notice warn">To get the newer images, run davit deploy --pull in the folder of their stack.</p>
      )}
      <Table
        pluralNoun="images in use"
        rows={rows}
        keyOf={({ name }) => name}
        filterTextOf={({ name, services }) => [name, ...services.map((service) => service.name)].join(" ")}
        columns={{
          Name: ({ firstService }) => shortImage(firstService.image),
          Source: ({ firstService }) => (isClusterImage(firstService.image) ? "this cluster" : "a registry"),
          Digest: ({ firstService: { imageDigest } }) =>
            imageDigest && <code title={imageDigest}>{digestHex(imageDigest).slice(0, 12)}</code>,
          "Used by": ({ services }) => <Links page="services" names={services.map(({ name }) => name)} />,
          ...(checks && {
            State: ({ firstService }: UsedImage) => <CheckResult service={firstService} checks={checks} />,
          }),
        }}
      />
    </>
  );
}

type CheckResultProps = { readonly service: ServiceView; readonly checks: readonly ImageCheckView[] };

/** Renders nothing if the service got another image after the check. */
function CheckResult({ service, checks }: CheckResultProps): VNode | null {
  const check = checks.find(
    (entry) => entry.service === service.name && entry.image === service.image && entry.digest === service.imageDigest,
  );
  if (check === undefined) return null;
  return (
    <>
      <Badge status={CHECK_STATUSES[check.state]} /> <span class="dim">{check.reason}</span>
    </>
  );
}

function StoredImages(): VNode {
  const { value, failure } = useQuery("GET /v1/images", {}, useLastEvent());
  if (value === undefined) return <LoadingOrFailure failure={failure} description="the stored images" />;
  return (
    <Table
      pluralNoun="stored images"
      emptyHint="davit image push and davit deploy --build send images to the cluster, so that you need no registry."
      rows={value}
      keyOf={({ stack = "", reference }) => `${stack} ${reference}`}
      columns={{
        Name: ({ reference }) => shortReference(reference),
        State: (image) => <Badge status={storedImageStatus(image)} />,
        Stack: ({ stack = "all" }) => stack,
        Platform: ({ platform }) => platform,
        Size: ({ sizeBytes }) => formatBytes(sizeBytes),
        Pushed: ({ pushedAt }) => <RelativeTime at={pushedAt} />,
        "Used by": ({ services }) => (services.length === 0 ? "nothing" : <Links page="services" names={services} />),
        Actions: (image) =>
          mayChange(image) &&
          (image.isCurrent || image.services.length === 0) && <DialogActionButton action={removeImage(image, value)} />,
      }}
    />
  );
}

function storedImageStatus({ isCurrent, isComplete }: ImageView): Status {
  if (!isComplete) return ["warn", "incomplete: push it again"];
  return isCurrent ? ["good", "current"] : ["quiet", "earlier"];
}

/**
 * Removing an image that belongs to no stack also removes each stack's own entry for that image. The dialog therefore
 * names those stacks.
 */
function removeImage({ name, reference, stack, services }: ImageView, allImages: readonly ImageView[]): DialogAction {
  const subject = shortReference(reference);
  const otherStacks = allImages.flatMap((other) =>
    stack === undefined && other.reference === reference ? (other.stack ?? []) : [],
  );
  const isNeeded = services.length > 0;
  const effect = isNeeded
    ? `Versions of ${services.join(", ")} need this image, so it stays until they are gone. It only loses the name ${name}: later deployments cannot use that name until you push it again.`
    : "davit deletes the image from the coordinator and all nodes.";
  return {
    buttonLabel: "Remove",
    subject,
    effectText:
      otherStacks.length === 0 ? effect : `${effect} This also applies to the stacks ${otherStacks.join(", ")}.`,
    isDestructive: true,
    successMessage: `The ${isNeeded ? `name ${name}` : `image ${subject}`} was removed`,
    run: () => callApi("DELETE /v1/images/{name}", { name: subject, ...(stack && { stack }) }),
  };
}
