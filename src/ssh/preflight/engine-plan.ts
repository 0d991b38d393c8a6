// Decides whether Docker on a host is used as it is, started, or installed with the host's package manager. Has no side
// effects.

import type { HostFacts } from "./facts.ts";

/** The API version of Docker 20.10, the first release with all features that davit needs. */
export const minimumApiVersion = "1.41";

export type EnginePlan =
  | { readonly kind: "present"; readonly version: string }
  | { readonly kind: "start" }
  | {
      readonly kind: "install";
      readonly packageManager: "apt" | "dnf";
      readonly packages: readonly string[];
      /** True if the package lists are missing and must be refreshed first. */ readonly refreshPackageIndex: boolean;
    }
  | { readonly kind: "impossible"; readonly message: string; readonly hint: string };

/** Decides how to get a running Docker on a host with these facts. */
export function planEngine(facts: HostFacts): EnginePlan {
  const { docker } = facts;
  if (docker.installed)
    return docker.active ? { kind: "present", version: docker.version ?? "of unknown version" } : { kind: "start" };
  if (facts.packageManager === "apt")
    return {
      kind: "install",
      packageManager: "apt",
      packages: aptPackages(facts),
      refreshPackageIndex: !facts.availablePackages.includes("docker.io"),
    };
  if (facts.packageManager === "dnf") return planDnf(facts);
  return {
    kind: "impossible",
    message: "Docker is not installed, and the host has neither apt nor dnf to install it with",
    hint: "install Docker 20.10 or later yourself, then run the same command again",
  };
}

/**
 * Returns the apt packages for Docker. davit tells apt to skip recommended packages, so this list includes the ones
 * that Docker needs: CA certificates for pulling images, and the AppArmor parser if AppArmor is enabled.
 */
function aptPackages(facts: HostFacts): readonly string[] {
  const cliPackages = facts.os.id === "debian" && Number.parseInt(facts.os.version, 10) >= 13 ? ["docker-cli"] : [];
  const appArmor = facts.appArmor.enabled && !facts.appArmor.hasParser ? ["apparmor"] : [];
  return ["docker.io", ...cliPackages, "iptables", "ca-certificates", ...appArmor];
}

/**
 * Plans the installation with dnf. Fedora has its own Moby package, while Rocky Linux and AlmaLinux need Docker's
 * repository.
 */
function planDnf(facts: HostFacts): EnginePlan {
  const available = new Set(facts.availablePackages);
  const cliPackages = available.has("docker-cli") ? ["docker-cli"] : [];
  if (available.has("moby-engine"))
    return {
      kind: "install",
      packageManager: "dnf",
      packages: ["moby-engine", ...cliPackages],
      refreshPackageIndex: false,
    };
  if (available.has("docker-ce"))
    return {
      kind: "install",
      packageManager: "dnf",
      packages: ["docker-ce", "docker-ce-cli", "containerd.io"],
      refreshPackageIndex: false,
    };
  return {
    kind: "impossible",
    message: `no repository of ${facts.os.name} offers Docker`,
    hint: "add Docker's repository (`dnf config-manager --add-repo`), or install Docker 20.10 or later yourself, then run the same command again",
  };
}

/** Packages to install, for Docker or for other tools. */
export type PackageInstallation = Pick<
  Extract<EnginePlan, { kind: "install" }>,
  "packageManager" | "packages" | "refreshPackageIndex"
>;

/** Returns the install command. It waits if another process holds the package manager's lock. */
export function installArgv(plan: Pick<PackageInstallation, "packageManager" | "packages">): readonly string[] {
  if (plan.packageManager === "dnf")
    return ["dnf", "-y", "--setopt=install_weak_deps=False", "install", ...plan.packages];
  const options =
    "-q -y --no-install-recommends -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold -o Acquire::Retries=3";
  return ["apt-get", ...options.split(" "), "install", ...plan.packages];
}
