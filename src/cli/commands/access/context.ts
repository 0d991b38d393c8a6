// Defines the `davit context` commands, which give names to clusters and choose among them.

import { buildCommand } from "@stricli/core";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { type CliContext, type Commands, JSON_FLAG, printInfo, printJson, printResult } from "../../base/context.ts";
import { booleanFlag } from "../../base/flags.ts";
import { variadicRefArgument, singleRefArgument } from "../../base/refs.ts";
import { describeCluster, findContext, isSameCluster } from "../../connection/choose-cluster.ts";
import { connectTo, needsToken, parseHosts } from "../../connection/connect.ts";
import { DEFAULT_CONTEXT, readContexts, type SavedContext, writeContexts } from "../../connection/saved-contexts.ts";
import { checkContextName, warnIfEnvOverridesContext } from "../../operations/access/context-names.ts";
import { renderTable, tableWidth } from "../../render/table.ts";

async function contextNames(this: CliContext): Promise<readonly string[]> {
  return [...new Set([DEFAULT_CONTEXT, ...readContexts(this.env).contexts.map(({ name }) => name)])];
}

type AddFlags = { readonly tokenStdin: boolean; readonly skipCheck: boolean };

const contextAdd = buildCommand<AddFlags, [string, string], CliContext>({
  docs: {
    brief: "give a name to a cluster",
    fullDescription:
      "Saves the address of a coordinator under a name, after checking that it answers. An http, https or ssh+token address needs a token: save one with --token-stdin, or set DAVIT_TOKEN for each command. To replace the token, add the context again.",
  },
  parameters: {
    positional: {
      kind: "tuple",
      parameters: [
        { parse: String, placeholder: "NAME", brief: "name of the context, such as production" },
        { parse: String, placeholder: "ADDRESS", brief: "ssh://user@host, https://host, or the path of a socket" },
      ],
    },
    flags: {
      tokenStdin: booleanFlag("read a token from standard input, and save it"),
      skipCheck: booleanFlag("do not check that the coordinator answers"),
    },
  },
  async func({ tokenStdin, skipCheck }, name, host) {
    checkNewContext(this, { name, host });
    const added = { name, host, ...(tokenStdin && { token: await readToken(this, host) }) };
    if (!skipCheck) await checkConnection(this, added);
    const saved = readContexts(this.env);
    const previous = saved.contexts.find((other) => other.name === name);
    const contexts = [...saved.contexts.filter((other) => other !== previous), { ...previous, ...added }];
    writeContexts(this.env, { ...saved, contexts });
    printResult(this, `added the context ${describeCluster(added)}`);
    if (saved.current !== name)
      printInfo(this, `choose it with \`davit context use ${name}\`, or with --context ${name}`);
  },
});

function checkNewContext({ env }: CliContext, added: SavedContext): void {
  const { name, host } = added;
  checkContextName(name);
  const isRelative = parseHosts(host, env).some(
    (address) => address.kind === "socket" && !address.path.startsWith("/"),
  );
  if (host === "" || isRelative)
    throw new DavitError("invalid_input", `cannot add the context ${name}: the path '${host}' is not absolute`, {
      hint: "a context works in every folder, so write the whole path of the socket",
    });
  const existing = readContexts(env).contexts.find((other) => other.name === name);
  if (existing !== undefined && !isSameCluster(existing, added))
    throw new DavitError(
      "already_exists",
      `cannot add the context ${name}: it already exists and points to ${existing.host}`,
      {
        hint: `use another name, or remove it first: \`davit context rm ${name}\``,
      },
    );
}

async function readToken(context: CliContext, host: string): Promise<string> {
  if (!parseHosts(host, context.env).some(needsToken))
    throw new DavitError("invalid_input", `${host} takes no token: only http, https and ssh+token addresses do`, {
      hint: "leave out --token-stdin",
    });
  const token = (await context.readStdin()).trim();
  if (/^\S+$/.test(token)) return token;
  throw new DavitError("invalid_input", "cannot read a token: standard input is empty or has several words", {
    hint: 'write: `echo "$TOKEN" | davit context add NAME ADDRESS --token-stdin`',
  });
}

async function checkConnection(context: CliContext, { name, host, token }: SavedContext): Promise<void> {
  const { env } = context;
  const addresses = parseHosts(host, env);
  if (addresses.some(needsToken) && token === undefined && !env["DAVIT_TOKEN"])
    throw new DavitError("unauthenticated", `cannot add the context ${name}: ${host} needs a token`, {
      hint: "pass one with --token-stdin. An admin creates it with `davit token create`",
    });
  printInfo(context, `connecting to ${host}`);
  try {
    const client = await connectTo(addresses, env, token, (message) => printInfo(context, message));
    await client("GET /v1/stacks");
  } catch (cause) {
    const error = cause instanceof DavitError ? cause : new DavitError("unavailable", reasonOf(cause));
    throw new DavitError(error.code, `cannot add the context ${name}: ${error.message}`, {
      hint: `${error.hint ?? "check the address"}. --skip-check adds it anyway`,
      cause,
    });
  }
}

const contextUse = buildCommand<Record<never, never>, [string], CliContext>({
  docs: { brief: "choose the cluster for the commands that follow" },
  parameters: {
    positional: singleRefArgument(
      "NAME",
      `name of a context; ${DEFAULT_CONTEXT} is the cluster of davit init, or else the coordinator on this machine`,
      contextNames,
    ),
    flags: {},
  },
  func(_flags, name) {
    const saved = readContexts(this.env);
    const cluster = findContext(saved, name, "the command");
    writeContexts(this.env, { ...(name !== DEFAULT_CONTEXT && { current: name }), contexts: saved.contexts });
    printResult(this, `commands now use ${describeCluster(cluster)}`);
    warnIfEnvOverridesContext(this);
  },
});

const contextLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the contexts; * marks the one that davit context use has chosen" },
  parameters: { flags: { json: JSON_FLAG } },
  func({ json }) {
    const { current = DEFAULT_CONTEXT, contexts } = readContexts(this.env);
    const sorted = contexts.toSorted((a, b) => (a.name < b.name ? -1 : 1));
    const builtIn = contexts.some(({ name }) => name === DEFAULT_CONTEXT) ? [] : [{ name: DEFAULT_CONTEXT, host: "" }];
    const views = [...builtIn, ...sorted].map(({ name, host, token }: SavedContext) => ({
      name,
      host,
      hasToken: token !== undefined,
      isCurrent: name === current,
    }));
    if (json) return printJson(this, views);
    const rows = views.map(({ name, host, hasToken, isCurrent }) => [
      `${isCurrent ? "*" : " "} ${name}`,
      host || "the coordinator on this machine",
      hasToken ? "saved" : "",
    ]);
    printResult(this, renderTable(["  NAME", "ADDRESS", "TOKEN"], rows, tableWidth(this)));
    warnIfEnvOverridesContext(this);
  },
});

const contextRm = buildCommand<Record<never, never>, string[], CliContext>({
  docs: { brief: "remove contexts from this machine; their clusters are not changed" },
  parameters: { positional: variadicRefArgument("NAME", "names of contexts", contextNames), flags: {} },
  func(_flags, ...names) {
    const saved = readContexts(this.env);
    const unknown = names.find((name) => !saved.contexts.some((context) => context.name === name));
    if (unknown !== undefined)
      throw new DavitError("not_found", `cannot remove the context '${unknown}': no saved context has that name`, {
        hint: "list the contexts: `davit context ls`",
      });
    const contexts = saved.contexts.filter(({ name }) => !names.includes(name));
    const wasCurrent = names.includes(saved.current ?? DEFAULT_CONTEXT);
    writeContexts(this.env, wasCurrent ? { contexts } : { ...saved, contexts });
    printResult(this, `removed ${names.join(", ")}`);
    if (wasCurrent)
      printInfo(this, `commands now use ${describeCluster(findContext({ contexts }, DEFAULT_CONTEXT, "the command"))}`);
  },
});

export const CONTEXT_COMMANDS: Commands = { add: contextAdd, use: contextUse, ls: contextLs, rm: contextRm };
