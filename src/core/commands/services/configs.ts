// Defines the commands for named configs. Changing the contents creates a new version of each service that mounts
// them. Pure.

import type { ConfigRequest } from "#contract/services/configs.ts";
import { deepEqual } from "../../base/canonical.ts";
import { byName } from "../../base/compare.ts";
import { DavitError } from "../../base/errors.ts";
import { hasConfinedWriter } from "../../facts/access/confined-stacks.ts";
import { specOf } from "../../facts/services/current-version.ts";
import { StackScope } from "../../grants/stack-scope.ts";
import { deleteEntry, putEntry } from "../../model/lists.ts";
import type { Service } from "../../model/records.ts";
import { MAX_STACK_CONFIG_BYTES, type Mount, VOLUME_NAME } from "../../model/services/mounts.ts";
import { type NamedConfig, namedConfigsOf } from "../../model/services/named-config.ts";
import type { ServiceSpec } from "../../model/services/service-spec.ts";
import type { State } from "../../model/world.ts";
import { ChangeSet, checkRecordVersion, type IfMatch } from "../base/change-set.ts";
import { type Command, type CommandContext, standardEvent, unchanged } from "../base/command.ts";
import { findByNameOrId } from "../base/resolve.ts";
import { contentProblem } from "../checks/check-configs.ts";
import { validateStackName } from "../checks/check-spec.ts";
import { throwIfInvalid, validationError } from "../checks/validation-error.ts";
import { updateServices } from "./update-services.ts";

/** The maximum number of configs of each stack, and of shared configs. */
const MAX_CONFIGS = 500;
const MAX_LABEL_CHARS = 4_096;

type ConfigInput = ConfigRequest & { readonly name: string; readonly ifMatch?: IfMatch | undefined };

/** Creates a config. With `ifMatch`, changes an existing one. */
export function putConfig(input: ConfigInput): Command<NamedConfig> {
  return (state, context) => {
    const { name, stack, data, labels = {}, ifMatch } = input;
    const file = context.hashBytes(Buffer.from(data, "base64"));
    checkInput(state, input, file, context);
    const existing = namedConfigsOf(state).find((config) => config.name === name);
    if (existing !== undefined && (ifMatch === undefined || existing.stack !== stack))
      throw new DavitError("already_exists", `cannot create config ${name}: it exists`, {
        hint: "choose another name, or remove that config first",
      });
    checkRecordVersion(`config ${name}`, existing, ifMatch);
    if (existing?.file === file && deepEqual(existing.labels, labels)) return unchanged(existing);
    const others = namedConfigsOf(state).filter((config) => config !== existing);
    checkConfigLimits(state, input, others);
    const config: NamedConfig = {
      id: existing?.id ?? context.newId<"config">(),
      index: (existing?.index ?? 0) + 1,
      name,
      ...(stack === undefined ? {} : { stack }),
      labels,
      file,
      createdAtMs: existing?.createdAtMs ?? context.nowMs,
      updatedAtMs: context.nowMs,
    };
    const changeSet = new ChangeSet();
    if (!state.configFile.has(file)) changeSet.addChange({ op: "put", kind: "configFile", record: { id: file, data } });
    changeSet.addChange(putEntry("namedConfig", config));
    addConfigEvent(changeSet, config, existing === undefined ? "created" : "updated");
    if (existing !== undefined && existing.file !== file)
      updateUsersOfConfig(state, changeSet, existing, file, context);
    return changeSet.finish(config);
  };
}

/** Throws `in_use` while a service mounts the config. */
export function removeConfig(ref: string, ifMatch: IfMatch | undefined): Command<undefined> {
  return (state) => {
    const config = findByNameOrId("config", namedConfigsOf(state), ref);
    checkRecordVersion(`config ${config.name}`, config, ifMatch);
    const users = servicesUsingConfig(state, config).map(({ name }) => name);
    if (users.length > 0)
      throw new DavitError("in_use", `cannot remove config ${config.name}: it is used by ${users.join(", ")}`, {
        hint: "first remove the config from those services, or remove them",
      });
    const changeSet = new ChangeSet();
    changeSet.addChange(deleteEntry("namedConfig", config));
    addConfigEvent(changeSet, config, "removed");
    return changeSet.finish(undefined);
  };
}

/** Returns the services that mount the config's current contents, sorted by name. */
export function servicesUsingConfig(state: State, config: NamedConfig): readonly Service[] {
  return [...state.service.values()]
    .filter((service) => specOf(state, service).template.container.mounts.some((mount) => isMountOf(mount, config)))
    .filter((service) => mayUseConfig(state, service, config))
    .sort(byName);
}

/**
 * A mount has only a name and the hash of its contents, and a Compose file can give its own config the same two. So a
 * match does not count across stacks if a confined token can change either one. It can also roll back to an admin's version.
 */
function mayUseConfig(state: State, service: Service, { stack }: NamedConfig): boolean {
  if (service.stack === stack) return true;
  return !hasConfinedWriter(state, service.stack) && !hasConfinedWriter(state, stack);
}

function isMountOf(mount: Mount, { name, file }: NamedConfig): boolean {
  return mount.kind === "config" && mount.name === name && mount.config === file;
}

function checkInput(state: State, input: ConfigInput, id: string, context: CommandContext): void {
  const { name, stack, data, labels } = input;
  const contents = contentProblem({ id, data }, Buffer.from(data, "base64"), context.hashBytes);
  const problems = [
    !VOLUME_NAME.test(name) && "a name has 1–255 characters of [a-zA-Z0-9_.-], and starts with a letter or digit",
    contents !== undefined && `its data ${contents}`,
    JSON.stringify(labels ?? {}).length > MAX_LABEL_CHARS && `its labels have more than ${MAX_LABEL_CHARS} characters`,
  ];
  throwIfInvalid(`create config ${name}`, [
    ...validateStackName(stack),
    ...problems.flatMap((problem) => (problem === false ? [] : validationError(name, problem))),
  ]);
  // Without this check, a confined token could take the names that other stacks need.
  if (context.isConfined === true && (stack === undefined || !new StackScope(state, stack).owns("config", name)))
    throw new DavitError(
      "forbidden",
      `permission denied: the token is confined, and the config ${name} has a name outside its stack`,
      { hint: `choose a name like ${stack}_NAME that is not taken or reserved outside the stack` },
    );
}

function checkConfigLimits(state: State, { name, stack, data }: ConfigInput, others: readonly NamedConfig[]): void {
  const ofStack = others.filter((config) => config.stack === stack);
  const chars = ofStack.reduce((sum, { file }) => sum + (state.configFile.get(file)?.data.length ?? 0), data.length);
  if (ofStack.length < MAX_CONFIGS && (chars * 3) / 4 <= MAX_STACK_CONFIG_BYTES) return;
  const owner = stack === undefined ? "the cluster can have" : `the stack ${stack} can have`;
  throw new DavitError(
    "too_large",
    `cannot store config ${name}: ${owner} ${MAX_CONFIGS} configs, with ${MAX_STACK_CONFIG_BYTES / 1_048_576} MiB together`,
    { hint: "remove configs that no service uses: `davit docker config rm NAME`" },
  );
}

export function addConfigEvent(changeSet: ChangeSet, { id, name, stack }: NamedConfig, verb: string): void {
  changeSet.addEvent({ ...standardEvent(`config.${verb}`, { id, name }), ...(stack !== undefined && { stack }) });
}

/** A stack's config changes only that stack's services, because the caller may have no rights to others. */
function updateUsersOfConfig(
  state: State,
  changeSet: ChangeSet,
  before: NamedConfig,
  file: string,
  context: CommandContext,
): void {
  const users = servicesUsingConfig(state, before).filter(
    ({ stack }) => before.stack === undefined || stack === before.stack,
  );
  const changeSpec = ({ template, ...rest }: ServiceSpec): ServiceSpec => {
    const mounts = template.container.mounts.map((mount) =>
      isMountOf(mount, before) ? { ...mount, config: file } : mount,
    );
    return { ...rest, template: { ...template, container: { ...template.container, mounts } } };
  };
  const change = { reason: `config ${before.name} changed`, isPartialDeployment: true, changeSpec };
  updateServices(state, changeSet, users, change, context);
}
