// Defines the `davit notify` commands, which manage the channels to which the coordinator reports problems. A channel's
// address is a secret: davit never shows the address again, and no error quotes an argument that may be an address.

import { resolve } from "node:path";
import { buildCommand } from "@stricli/core";
import { formatAge } from "#client/units.ts";
import { readDiskFile } from "#compose-disk/read-file.ts";
import { NOTIFICATION_CHANNEL_KINDS, type NotificationChannelKind } from "#contract/base/constants.ts";
import type { NotificationChannelView } from "#contract/monitoring/notifications.ts";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printJson, printResult } from "../../base/context.ts";
import { EXIT } from "../../base/exit-codes.ts";
import { booleanFlag, stringFlag } from "../../base/flags.ts";
import { completeChannelNames, variadicRefArgument } from "../../base/refs.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

type JsonFlags = { readonly json: boolean };
type AddFlags = JsonFlags & { readonly name?: string; readonly file?: string; readonly replace: boolean };

const KIND_LIST = NOTIFICATION_CHANNEL_KINDS.join(", ");

/** davit notify add KIND [ADDRESS] */
const notifyAdd = buildCommand<AddFlags, [string, string?], CliContext>({
  docs: {
    brief: "add a channel to which davit reports problems and their end",
    fullDescription: [
      "ADDRESS is a URL. For webhook, slack and discord, use the URL that the receiver gives you. The others look like this:",
      "",
      "ntfy: https://ntfy.example.org/TOPIC",
      "",
      "telegram: 'https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT'",
      "",
      "email: 'smtp://USER:PASSWORD@HOST:587?from=davit@example.org&to=you@example.org'",
      "",
      "A ping channel gets no messages. davit requests its URL each minute while the coordinator works, so that an outside service can notice a dead coordinator.",
      "",
      "The address is a secret and is not shown again. To keep it out of the shell's history, use --file or '-', or leave it out, and davit asks. For a webhook, davit prints the key that verifies its signatures.",
    ].join("\n"),
  },
  parameters: {
    positional: {
      kind: "tuple",
      parameters: [
        { parse: String, placeholder: "KIND", brief: KIND_LIST, proposeCompletions: () => NOTIFICATION_CHANNEL_KINDS },
        { parse: String, placeholder: "ADDRESS", brief: "the channel's URL; '-' reads standard input", optional: true },
      ],
    },
    flags: {
      name: stringFlag("NAME", "name of the channel; by default its kind"),
      file: stringFlag("FILE", "read the address from a file"),
      replace: booleanFlag("change the address of an existing channel"),
      json: JSON_FLAG,
    },
  },
  async func({ name, file, replace, json }, kindText, addressArgument) {
    const kind = parseKind(kindText);
    const address = (await readAddress(this, addressArgument, file)).trim();
    if (address === "")
      throw addChannelError(
        "no address was given",
        "give the URL as an argument, with --file, or with - on standard input",
      );
    const client = await this.client();
    const body = { kind, address, replace, ...(name === undefined ? {} : { name }) };
    const channel = await client("POST /v1/notification-channels", { body });
    if (json) return printJson(this, channel);
    const summary = `saved channel ${channel.name}; try it with \`davit notify test ${channel.name}\``;
    if (channel.signingSecret === undefined) return printResult(this, summary);
    printInfo(this, `${summary}\nthis key verifies its signatures; store it now, it is not shown again`);
    printResult(this, channel.signingSecret);
  },
});

function parseKind(text: string): NotificationChannelKind {
  const kind = NOTIFICATION_CHANNEL_KINDS.find((candidate) => candidate === text);
  if (kind !== undefined) return kind;
  throw addChannelError(
    `the first argument must be one of ${KIND_LIST}`,
    "for example: `davit notify add ntfy https://ntfy.example.org/TOPIC`",
  );
}

async function readAddress(
  context: CliContext,
  argument: string | undefined,
  file: string | undefined,
): Promise<string> {
  if (argument !== undefined && file !== undefined)
    throw addChannelError("there is both an address and --file", "leave out one of them");
  if ((argument ?? file) === "-") return await context.readStdin();
  if (file === undefined) return argument ?? (await context.prompt("address of the channel: ", { hidden: true })) ?? "";
  const content = readDiskFile(resolve(context.cwd, file));
  if (content.kind === "file") return new TextDecoder().decode(content.bytes);
  const reason = content.kind === "missing" ? "does not exist" : "cannot be read";
  throw addChannelError(`the file of --file ${reason}`, "name a file that contains only the address");
}

function addChannelError(reason: string, hint: string): DavitError {
  return new DavitError("invalid_input", `cannot add the channel: ${reason}`, { hint });
}

/** davit notify ls */
const notifyLs = buildCommand<JsonFlags, [], CliContext>({
  docs: { brief: "list the channels, and whether they work" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const channels = await client("GET /v1/notification-channels");
    if (json) return printJson(this, channels);
    if (channels.length === 0)
      return printResult(this, "there are no channels yet; add one with `davit notify add KIND ADDRESS`");
    const toRow = ({ name, kind, state, lastDeliveredAt, pending, error }: NotificationChannelView): string[] => [
      name,
      kind,
      state,
      lastDeliveredAt === undefined ? "-" : `${formatAge(lastDeliveredAt, this.nowMs())} ago`,
      String(pending),
      error ?? "-",
    ];
    printResult(
      this,
      renderTable(
        ["NAME", "KIND", "STATE", "LAST DELIVERY", "PENDING", "ERROR"],
        channels.map(toRow),
        tableWidth(this),
      ),
    );
  },
});

/** davit notify history */
const notifyHistory = buildCommand<JsonFlags, [], CliContext>({
  docs: { brief: "show the latest messages, and which channels have received them" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const messages = await client("GET /v1/notifications");
    if (json) return printJson(this, messages);
    if (messages.length === 0) return printResult(this, "there are no messages yet");
    const blocks = messages.toReversed().map(({ createdAt, text, deliveries }) => {
      const results = deliveries.map(
        ({ channel, state, error }) => `${channel}: ${state}${error === undefined ? "" : ` (${error})`}`,
      );
      return `${createdAt}  ${results.join(", ")}\n${text.replace(/^(?=.)/gm, "  ")}`;
    });
    printResult(this, blocks.join("\n\n"));
  },
});

/** davit notify test [CHANNEL…] */
const notifyTest = buildCommand<Record<never, never>, string[], CliContext>({
  docs: { brief: "send a test message, and show whether each channel accepts it" },
  parameters: {
    positional: {
      ...variadicRefArgument("CHANNEL", "names; by default all channels", completeChannelNames),
      minimum: 0,
    },
    flags: {},
  },
  async func(_flags, ...refs) {
    const client = await this.client();
    const channels = await client("GET /v1/notification-channels");
    const names = refs.length > 0 ? refs : channels.map(({ name }) => name);
    if (names.length === 0)
      throw new DavitError("not_found", "cannot send a test message: there are no channels", {
        hint: "add one with `davit notify add KIND ADDRESS`",
      });
    const results = await Promise.all(
      names.map((name) => client("POST /v1/notification-channels/{name}/test", { name })),
    );
    for (const { channel, error } of results)
      printResult(this, `${channel}: ${error === undefined ? "delivered" : `failed: ${error}`}`);
    const failed = channels.filter(({ name }) => results.some(({ channel, ok }) => channel === name && !ok));
    for (const { name, kind } of failed)
      printInfo(this, `to change the address of ${name}, run \`davit notify add ${kind} --name ${name} --replace\``);
    if (results.some(({ ok }) => !ok)) this.process.exitCode = EXIT.failed;
  },
});

/** davit notify rm CHANNEL… */
const notifyRm = buildCommand<Record<never, never>, string[], CliContext>({
  docs: { brief: "remove channels" },
  parameters: { positional: variadicRefArgument("CHANNEL", "names", completeChannelNames), flags: {} },
  async func(_flags, ...names) {
    const client = await this.client();
    for (const name of names) {
      await client("DELETE /v1/notification-channels/{name}", { name });
      printResult(this, `removed channel ${name}`);
    }
  },
});

export const NOTIFY_COMMANDS: Commands = {
  add: notifyAdd,
  ls: notifyLs,
  test: notifyTest,
  history: notifyHistory,
  rm: notifyRm,
};
