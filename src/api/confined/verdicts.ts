// Says what a confined token's handlers get of each method of the backend: the method itself, a refusal, or a
// replacement from backend.ts. A method without a verdict does not compile, and does not exist at run time.

import type { Backend } from "../backend/backend.ts";

type Method = (...args: never[]) => unknown;
/** A group of methods cannot pass as a whole. Otherwise a new method in it would be open. */
export type Verdicts<Target> = {
  readonly [Key in keyof Target]-?: Target[Key] | (Target[Key] extends Method ? "pass" | "refuse" : never);
};

export const BACKEND_VERDICTS = {
  // These tell nothing about any stack.
  revision: "pass",
  epoch: "pass",
  nowMs: "pass",
  onChange: "pass",
  ownNodeId: "pass",
  auditDeniedRequest: "pass",
  startLineMatcher: "pass",
  encryptSecret: "pass",
  renewalJitterOf: "pass",
  // Only commands get the answer, and they name no program or container to the token.
  currentListeners: "pass",
  // The status reads these, and then leaves out the problems that are not about the token's stacks.
  controllers: "pass",
  storageStatus: "pass",
  // Handlers ask only about what they have found in the token's state, or in a request that has passed its dry run.
  taskLogs: "pass",
  ingressStats: "pass",
  inspectImage: "pass",
  resolveImage: "pass",
  volumeSizes: "pass",
  backupProgress: "pass",
  moveProgress: "pass",
  continuedOldCopies: "pass",
  missingVolumes: "pass",
  findData: "pass",
  volumeFingerprint: "pass",
  checkOldData: "pass",
  discardStagedImport: "pass",
  checkVolumeMove: "pass",
  lookForDatabases: "pass",
  knownDatabase: "pass",
  // Nodes.
  evictImages: "refuse",
  joinNode: "refuse",
  inviteNode: "refuse",
  upgradeNode: "refuse",
  verifyHostKey: "refuse",
  removeNode: "refuse",
  nodeState: "refuse",
  measurePeer: "refuse",
  dashboardStatusOf: "refuse",
  // Keys, logins, and the records of all stacks.
  audit: "refuse",
  backup: "refuse",
  recoveryInfo: "refuse",
  repositorySnapshots: "refuse",
  earlierSnapshots: "refuse",
  checkLogin: "refuse",
  encrypt: "refuse",
  encryptCertificate: "refuse",
  recordTokenUse: "refuse",
  tokenLastUsedMs: "refuse",
} satisfies Partial<Verdicts<Backend>>;

export const STANDBY_VERDICTS: Verdicts<Backend["standby"]> = {
  view: "pass",
  copyLayers: "pass",
  exists: "refuse",
  members: "refuse",
  add: "refuse",
  remove: "refuse",
  checkSwitchover: "refuse",
  scheduleSwitchover: "refuse",
  removeIfOn: "refuse",
  replacePreferredWitness: "refuse",
};

export const CLUSTER_BACKUP_VERDICTS: Verdicts<Backend["clusterBackups"]> = {
  activity: "refuse",
  arrivedBytes: "refuse",
  inspect: "refuse",
  // Only a change of the token's own stack leads to these.
  updateBackupOf: "pass",
  beginUpdateBackup: "pass",
  waitForUpdateBackup: "pass",
  endUpdateBackup: "pass",
  readFiles: "refuse",
  prepareRepository: "refuse",
  listing: "refuse",
  newestSnapshots: "refuse",
  snapshotsOf: "refuse",
};

export const NOTIFICATION_VERDICTS: Verdicts<Backend["notifications"]> = {
  channels: "pass",
  messages: "refuse",
  test: "refuse",
};

/** Builds an object from the verdicts alone. `onRejection` gets the error of each promise that a method returns. */
export function applyVerdicts<Target extends object>(
  target: Target,
  verdicts: NoInfer<Verdicts<Target>>,
  { refuse, onRejection }: { readonly refuse: () => never; readonly onRejection: (error: unknown) => never },
): Target {
  const members = Object.entries<unknown>(verdicts).map(([key, verdict]) => {
    if (verdict === "refuse") return [key, refuse];
    const member: unknown = verdict === "pass" ? Reflect.get(target, key) : verdict;
    if (typeof member !== "function") return [key, member];
    const method = (...args: readonly unknown[]): unknown => {
      const result: unknown = member.apply(target, args);
      return result instanceof Promise ? result.catch(onRejection) : result;
    };
    return [key, method];
  });
  return Object.fromEntries(members) as Target;
}
