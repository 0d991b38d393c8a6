// Waits for the import, move or restore of a volume's data, and prints how it has ended.

import { formatDuration } from "#client/units.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { DavitError } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { type CliContext, printResult } from "../../base/context.ts";
import { isDetached, waitForOperation } from "../../base/poll.ts";
import { withAcceptedVersion, DEFAULT_TIMEOUT_MS, waitUnlessDetached } from "../wait/wait.ts";
import { ProgressLine } from "./progress-line.ts";

const TRANSFER_END_EVENT_TYPES = ["volume.moved", "volume.imported", "volume.transfer_ended"];

export type TransferWaitFlags = { readonly detach: boolean; readonly timeout?: number | undefined };

/**
 * Waits for a volume transfer and prints its progress, then waits for the volume's services. Returns false with
 * `--detach` or after Ctrl-C. Ctrl-C does not cancel the transfer. Throws if the transfer fails permanently. Also
 * throws after a timeout, but the transfer then continues in the background. The progress line omits services that are
 * stopped, or scaled down because they are idle (`asleep`).
 */
export async function waitForTransfer(
  context: CliContext,
  volume: VolumeView,
  flags: TransferWaitFlags,
): Promise<boolean> {
  return (await waitForData(context, volume, flags)) && (await waitForServicesOf(context, volume.id, flags));
}

/** Like `waitForTransfer`, but does not wait for the services. */
export async function waitForData(
  context: CliContext,
  { id, name }: VolumeView,
  flags: TransferWaitFlags,
): Promise<boolean> {
  if (flags.detach) {
    printResult(
      context,
      `${name}: this continues in the background; \`davit volume inspect ${name}\` shows the progress`,
    );
    return false;
  }
  const client = await context.client();
  const inactiveServices = (await client("GET /v1/services"))
    .filter(({ asleep, stopped }) => asleep === true || stopped === true)
    .map((service) => service.name);
  const progress = new ProgressLine(context);
  const transferred = await waitForOperation(context, {
    read: async () => {
      const volume = await client("GET /v1/volumes/{ref}", { ref: id });
      const sent = volume.transfer?.progress;
      progress.show(sent && `${name}: ${formatBytes(sent.doneBytes)} of ${formatBytes(sent.totalBytes)} sent`);
      return volume;
    },
    print: (line) => progress.print(line),
    isDone: ({ transfer }) => transfer === undefined,
    describe: (volume) => describeTransfer(volume, inactiveServices),
    timeoutMs: flags.timeout ?? Infinity,
    operation: "the transfer",
    progressCommand: `\`davit volume inspect ${name}\``,
  }).finally(() => progress.show(undefined));
  if (transferred === undefined) return false;
  const { transfer } = transferred;
  if (transfer !== undefined) throw timeoutError(name, transfer, flags.timeout ?? Infinity);
  await printTransferOutcome(context, id);
  return true;
}

/** Waits until the volume's services run with its present data. Returns false after Ctrl-C. */
export async function waitForServicesOf(context: CliContext, id: string, flags: TransferWaitFlags): Promise<boolean> {
  const client = await context.client();
  const services = (await client("GET /v1/volumes/{ref}", { ref: id })).services ?? [];
  const usingServices = (await client("GET /v1/services")).filter((service) => services.includes(service.name));
  await waitUnlessDetached(context, usingServices.map(withAcceptedVersion), {
    detach: flags.detach,
    timeout: flags.timeout ?? DEFAULT_TIMEOUT_MS,
    waitMonitor: false,
  });
  return !isDetached(context);
}

type TransferView = NonNullable<VolumeView["transfer"]>;

function timeoutError(name: string, { from, message }: TransferView, timeoutMs: number): DavitError {
  const subject = `the ${from === undefined ? "replacement" : "move"} of ${name}`;
  const cancelHint = from === undefined ? "" : `. To cancel it: \`davit volume move ${name} ${from}\``;
  const hint = `it continues in the background; \`davit volume ls\` shows its state${cancelHint}`;
  const reason = message === undefined ? "" : `; the last try failed: ${message}`;
  return new DavitError("timeout", `${subject} has not finished after ${formatDuration(timeoutMs)}${reason}`, { hint });
}

/**
 * Returns the progress line of a transfer. `isHeld` means that the volume is locked, and its services are stopped,
 * until the data is in place.
 */
function describeTransfer({ name, services = [], transfer }: VolumeView, inactiveServices: readonly string[]): string {
  const { waitsFor = [] } = transfer ?? {};
  const serviceList = services.filter((service) => ![...inactiveServices, ...waitsFor].includes(service)).join(", ");
  const route = transfer?.from === undefined ? `on ${transfer?.to}` : `from ${transfer.from} to ${transfer.to}`;
  const status =
    transfer?.isHeld === true
      ? `${name}: ${serviceList === "" ? "waiting" : `${serviceList} stopped`} until the data is in place on ${transfer.to}`
      : `${name}: ${transfer?.from === undefined ? "the new data is ready" : "copying"} ${route}${serviceList === "" ? "" : ` while ${serviceList} runs`}`;
  const delay = waitsFor.length === 0 ? "" : `; waiting for the end of ${waitsFor.join(", ")}`;
  return `${status}${delay}${transfer?.message === undefined ? "" : `; the last try failed: ${transfer.message}`}`;
}

/** Prints the volume's last event of these types. Throws `conflict` if that event reports an incomplete transfer. */
export async function printTransferOutcome(
  context: CliContext,
  id: string,
  types: readonly string[] = TRANSFER_END_EVENT_TYPES,
): Promise<void> {
  const client = await context.client();
  let lastEvent: { readonly type: string; readonly message: string } | undefined;
  for await (const event of client.events({ past: true, type: "volume." }))
    if (event.subject.id === id && types.includes(event.type)) lastEvent = event;
  if (lastEvent?.type === "volume.transfer_ended")
    throw new DavitError("conflict", lastEvent.message, {
      hint: "`davit volume ls` shows which data the volume's services use",
    });
  printResult(context, lastEvent?.message ?? "done");
}
