// Tests the requests that the agent sends to the container engine for a task, and how it interprets the responses.

import { describe, expect, test } from "vitest";
import { registryOf } from "#core/model/access/registry-key.ts";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import type { HostPathsByTarget } from "#ports/container-engine.ts";
import { describeUnsupportedOptions, renderCreateBody } from "#workers/agent/engine/create-body.ts";
import { classifyError, negotiatedVersion } from "#workers/agent/engine/http-client.ts";
import { readAdoptedCheck, withCheckAdopted, withMinimumIntervals } from "#workers/agent/engine/image-health.ts";
import { splitReference } from "#workers/agent/engine/image-reference.ts";
import { readContainer, readImage } from "#workers/agent/engine/wire.ts";
import { taskAssignmentOf } from "../agent-world.ts";

type Body = { readonly HostConfig: Readonly<Record<string, unknown>> } & Readonly<Record<string, unknown>>;

function bodyOf(changes: Partial<TaskAssignment> = {}, configs: HostPathsByTarget = {}): Body {
  const request = {
    name: "web.1",
    labels: { "davit.task": "t" },
    task: taskAssignmentOf(1, changes),
    network: "davit0",
  };
  return renderCreateBody(request, configs) as Body;
}

describe("the request that creates a container", () => {
  test("an interval of the image's HEALTHCHECK is raised to 100 ms, unless it is Docker's default or the service sets it", () => {
    const overridesFor = (Healthcheck: object, changes: Partial<TaskAssignment> = {}) => {
      const task = taskAssignmentOf(1, changes);
      const health = { ...task.health, probe: { kind: "image" }, intervalMs: 5_000 } as const;
      const { healthIntervals } = readImage({ Id: "sha256:1", Config: { Healthcheck } });
      return bodyOf(withMinimumIntervals({ ...task, health }, healthIntervals))["Healthcheck"];
    };
    expect(overridesFor({ Interval: 1e6, StartInterval: 99e6 })).toEqual({ Interval: 100e6, StartInterval: 100e6 });
    expect(overridesFor({ Interval: 100e6 })).toBeUndefined();
    expect(overridesFor({ Interval: 1e6 }, { imageCheck: ["intervalMs"] })).toEqual({ Interval: 5e9 });
  });

  test("in a stack that sleeps, Docker gets no HEALTHCHECK, and a label has the image's check with the service's times", () => {
    const health = { ...taskAssignmentOf(1).health, probe: { kind: "image" }, intervalMs: 5_000 } as const;
    const Healthcheck = { Test: ["CMD-SHELL", "ping"], Interval: 9e9, Retries: 7 };
    const { check } = readImage({ Id: "sha256:1", Config: { Healthcheck } });
    const create = (changes: Partial<TaskAssignment>) => {
      const task = taskAssignmentOf(1, { health, imageCheck: ["intervalMs"], ...changes });
      const request = withCheckAdopted({ name: "web.1", labels: {}, task, network: "davit0" }, check);
      return [bodyOf(request.task)["Healthcheck"], readAdoptedCheck(request.labels)];
    };
    expect(create({})).toEqual([{ Interval: 5e9 }, undefined]);
    expect(create({ stackIdleMs: 10_000 })).toMatchObject([
      { Test: ["NONE"] },
      { probe: { kind: "command", argv: ["/bin/sh", "-c", "ping"] }, intervalMs: 5_000, timeoutMs: 30_000, retries: 7 },
    ]);
  });

  test.each([
    ["systemd", 10_000, "davit_sleep.slice"],
    ["cgroupfs", 10_000, "/davit_sleep.slice"],
    ["systemd", 0, undefined],
  ])(
    "with the cgroup driver %s and a stack's idle time of %d, its parent is %s",
    (cgroupDriver, stackIdleMs, parent) => {
      const task = taskAssignmentOf(1, stackIdleMs === 0 ? {} : { stackIdleMs });
      const body = renderCreateBody(
        { name: "web.1", labels: {}, task, network: "davit0" },
        {},
        { cgroupDriver },
      ) as Body;
      expect(body.HostConfig["CgroupParent"]).toBe(parent);
    },
  );

  test("a container is created with the task's address, limited log size, no restart policy and, by default, no init process", () => {
    const body = bodyOf();
    expect(body.HostConfig).toMatchObject({
      RestartPolicy: { Name: "no" },
      LogConfig: { Type: "json-file", Config: { "max-size": "10m", "max-file": "3" } },
    });
    expect(body.HostConfig).not.toHaveProperty("Init");
    expect(body["NetworkingConfig"]).toEqual({
      EndpointsConfig: { davit0: { IPAMConfig: { IPv4Address: "10.210.1.10" } } },
    });
  });

  test("a container's ports are published on the requested host address", () => {
    const hostPorts = [
      { published: 8080, target: 80, protocol: "tcp", hostIp: "127.0.0.1" },
      { published: 5353, target: 53, protocol: "udp" },
    ] as const;
    expect(bodyOf({ hostPorts }).HostConfig["PortBindings"]).toEqual({
      "80/tcp": [{ HostIp: "127.0.0.1", HostPort: "8080" }],
      "53/udp": [{ HostIp: "", HostPort: "5353" }],
    });
  });

  test("Docker's health check is disabled when the agent probes the task, and kept when the task uses the image's check", () => {
    const { health } = taskAssignmentOf(1);
    expect(bodyOf({ health: { ...health, probe: { kind: "tcp", port: 80 } } })["Healthcheck"]).toEqual({
      Test: ["NONE"],
    });
    expect(bodyOf({ health: { ...health, probe: { kind: "image" } } })).not.toHaveProperty("Healthcheck");
  });

  test("the image's own health check gets the requested timing options and keeps its other settings", () => {
    const { health } = taskAssignmentOf(1);
    const asked = { ...health, probe: { kind: "image" }, intervalMs: 5_000, retries: 9 } as const;
    expect(bodyOf({ health: asked, imageCheck: ["intervalMs", "retries"] })["Healthcheck"]).toEqual({
      Interval: 5_000_000_000,
      Retries: 9,
    });
  });

  test("resource limits are sent in Docker's units, and unset limits are omitted", () => {
    const { resources } = taskAssignmentOf(1);
    const limited = { ...resources, limits: { cpus: 0.5, memoryBytes: 64 * 1024 * 1024, pids: 0 } };
    expect(bodyOf({ resources: limited }).HostConfig).toMatchObject({ NanoCpus: 500_000_000, Memory: 67_108_864 });
    expect(bodyOf({ resources: limited }).HostConfig).not.toHaveProperty("PidsLimit");
  });
});

describe("further options of the request that creates a container", () => {
  test("a tmpfs with extra options is sent in HostConfig.Tmpfs, and one without them in Mounts", () => {
    const tmpfs = { kind: "tmpfs", target: "/t", sizeBytes: 1, mode: 0o700 } as const;
    const { HostConfig } = withContainer({
      mounts: [
        { ...tmpfs, options: ["exec", "uid=7"] },
        { ...tmpfs, target: "/u" },
      ],
    });
    expect(HostConfig).toMatchObject({
      Tmpfs: { "/t": "size=1,mode=700,exec,uid=7" },
      Mounts: [{ Type: "tmpfs", Target: "/u", TmpfsOptions: { SizeBytes: 1, Mode: 0o700 } }],
    });
  });

  function withContainer(changes: Partial<ContainerSpec>, configs: HostPathsByTarget = {}): Body {
    return bodyOf({ container: { ...taskAssignmentOf(1).container, ...changes } }, configs);
  }

  test("every runtime option is mapped to its Docker HostConfig field", () => {
    const rates = [{ path: "/dev/sda", rate: 5 }];
    const { HostConfig } = withContainer({
      runtime: {
        capAdd: ["NET_ADMIN"],
        capDrop: ["ALL"],
        privileged: true,
        securityOpt: ["no-new-privileges"],
        sysctls: { "net.core.somaxconn": "1" },
        ulimits: [{ name: "nofile", soft: 1, hard: 2 }],
        shmSizeBytes: 3,
        devices: [{ source: "/dev/a", target: "/dev/b", permissions: "r" }],
        extraHosts: ["a:1.2.3.4"],
        dns: ["1.1.1.1"],
        dnsSearch: ["lab"],
        dnsOptions: ["ndots:1"],
        pidMode: "host",
        ipcMode: "none",
        utsMode: "host",
        usernsMode: "host",
        cgroupNamespace: "private",
        cgroupParent: "/p",
        oomScoreAdj: 4,
        oomKillDisable: true,
        annotations: { a: "b" },
        deviceCgroupRules: ["c 1:1 r"],
        deviceRequests: [{ driver: "x", count: -1, capabilities: [["gpu"]], options: {} }],
        runtimeName: "runc",
        storageOptions: { size: "1g" },
        blkio: {
          weight: 10,
          weightDevices: [{ path: "/dev/sda", weight: 20 }],
          readBytes: rates,
          writeBytes: rates,
          readOperations: rates,
          writeOperations: rates,
        },
        cpuShares: 5,
        cpuPeriodUs: 6,
        cpuQuotaUs: 7,
        cpuRealtimePeriodUs: 8,
        cpuRealtimeRuntimeUs: 9,
        cpuset: "0-1",
        memorySwapBytes: -1,
        memorySwappiness: 0,
      },
    });
    const Rates = [{ Path: "/dev/sda", Rate: 5 }];
    expect(HostConfig).toMatchObject({
      CapAdd: ["NET_ADMIN"],
      CapDrop: ["ALL"],
      Privileged: true,
      SecurityOpt: ["no-new-privileges"],
      Sysctls: { "net.core.somaxconn": "1" },
      Ulimits: [{ Name: "nofile", Soft: 1, Hard: 2 }],
      ShmSize: 3,
      Devices: [{ PathOnHost: "/dev/a", PathInContainer: "/dev/b", CgroupPermissions: "r" }],
      ExtraHosts: ["a:1.2.3.4"],
      Dns: ["1.1.1.1"],
      DnsSearch: ["lab"],
      DnsOptions: ["ndots:1"],
      PidMode: "host",
      IpcMode: "none",
      UTSMode: "host",
      UsernsMode: "host",
      CgroupnsMode: "private",
      CgroupParent: "/p",
      OomScoreAdj: 4,
      OomKillDisable: true,
      Annotations: { a: "b" },
      DeviceCgroupRules: ["c 1:1 r"],
      DeviceRequests: [{ Driver: "x", Count: -1, Capabilities: [["gpu"]], Options: {} }],
      Runtime: "runc",
      StorageOpt: { size: "1g" },
      BlkioWeight: 10,
      BlkioWeightDevice: [{ Path: "/dev/sda", Weight: 20 }],
      BlkioDeviceReadBps: Rates,
      BlkioDeviceWriteBps: Rates,
      BlkioDeviceReadIOps: Rates,
      BlkioDeviceWriteIOps: Rates,
      CpuShares: 5,
      CpuPeriod: 6,
      CpuQuota: 7,
      CpuRealtimePeriod: 8,
      CpuRealtimeRuntime: 9,
      CpusetCpus: "0-1",
      MemorySwap: -1,
      MemorySwappiness: 0,
    });
  });

  test("every kind of mount is translated to Docker's format, and Docker creates a missing bind source only if requested", () => {
    const { HostConfig } = withContainer(
      {
        mounts: [
          { kind: "volume", volume: "d", target: "/d", readOnly: false, noCopy: true, subpath: "s" },
          { kind: "volume", volume: "e", target: "/e", readOnly: true },
          { kind: "bind", source: "/s", target: "/b", readOnly: true, propagation: "rslave" },
          { kind: "bind", source: "/m", target: "/c", readOnly: false, createSource: true, propagation: "shared" },
          { kind: "config", config: "ab", name: "site", target: "/site", mode: 0o444 },
          { kind: "tmpfs", target: "/t", sizeBytes: 1, mode: 0o700 },
        ],
      },
      { "/site": "/var/lib/davit/configs/ab.444.0.0" },
    );
    expect(HostConfig["Binds"]).toEqual(["/m:/c:rw,shared"]);
    expect(HostConfig["Mounts"]).toEqual([
      {
        Type: "volume",
        Source: "d",
        Target: "/d",
        ReadOnly: false,
        VolumeOptions: { NoCopy: true, Subpath: "s" },
      },
      { Type: "volume", Source: "e", Target: "/e", ReadOnly: true },
      { Type: "bind", Source: "/s", Target: "/b", ReadOnly: true, BindOptions: { Propagation: "rslave" } },
      { Type: "bind", Source: "/var/lib/davit/configs/ab.444.0.0", Target: "/site", ReadOnly: true },
      { Type: "tmpfs", Target: "/t", TmpfsOptions: { SizeBytes: 1, Mode: 0o700 } },
    ]);
  });

  test.each(["host", "none"] as const)(
    "a container with network mode %s is not attached to davit's network",
    (networkMode) => {
      const body = withContainer({ networkMode });
      expect(body.HostConfig["NetworkMode"]).toBe(networkMode);
      expect(body).not.toHaveProperty("NetworkingConfig");
    },
  );

  test("when Docker is so old that it would silently ignore an option, the agent rejects the option and names the required version", () => {
    const { container } = taskAssignmentOf(1);
    const annotated = { ...container, runtime: { annotations: { a: "b" } } };
    expect(describeUnsupportedOptions(annotated, "1.41")).toBe(
      "annotations needs Docker 24 (API 1.43); the engine on this node has API 1.41: upgrade it, or remove the setting",
    );
    expect(describeUnsupportedOptions(annotated, "1.43")).toBeUndefined();
    const below = { kind: "volume", volume: "d", target: "/d", readOnly: false, subpath: "s" } as const;
    expect(describeUnsupportedOptions({ ...annotated, mounts: [below] }, "1.44")).toMatch(
      /^volumes\[\]\.volume\.subpath needs Docker 26/,
    );
    expect(describeUnsupportedOptions(container, "1.41")).toBeUndefined();
  });
});

describe("engine responses", () => {
  test.each([
    [404, "No such image: web:v9", "image_not_found"],
    [
      500,
      "driver failed programming external connectivity on endpoint web: Bind for 0.0.0.0:80 failed: port is already allocated",
      "port_taken",
    ],
    [500, "Error starting userland proxy: listen tcp4 0.0.0.0:22: bind: address already in use", "port_taken"],
    [500, "Address already in use", "failed"],
    [409, 'Conflict. The container name "/web.1" is already in use by container "ab"', "name_taken"],
    [404, "No such container: ab", "not_found"],
    [400, "invalid mount config", "invalid"],
    [500, "something else", "failed"],
  ])("a Docker error with status %i and message %s is classified as %s", (status, message, fault) => {
    expect(classifyError(status, message)).toBe(fault);
  });

  test("the agent uses the newest API version that both it and Docker support, and refuses a Docker that is too old", () => {
    expect(negotiatedVersion("1.41")).toBe("1.41");
    expect(negotiatedVersion("1.47")).toBe("1.47");
    expect(negotiatedVersion("1.60")).toBe("1.53");
    expect(() => negotiatedVersion("1.40")).toThrow("its API 1.40 is older than 1.41 (Docker 20.10)");
  });

  test("inspecting a container returns the last output of its health check, and no start time if it never ran", () => {
    const state = {
      Status: "created",
      ExitCode: 0,
      OOMKilled: false,
      Error: "",
      StartedAt: "0001-01-01T00:00:00Z",
      FinishedAt: "0001-01-01T00:00:00Z",
    };
    const json = { Id: "ab", Name: "/web.1", Image: "sha256:1", Config: {}, State: state };
    expect(readContainer(json)).not.toHaveProperty("startedAtMs");
    const health = { Status: "unhealthy", FailingStreak: 3, Log: [{ ExitCode: 1, Output: "refused\n" }] };
    expect(readContainer({ ...json, State: { ...state, Health: health } }).engineHealth).toEqual({
      status: "unhealthy",
      failedChecks: 3,
      output: "HEALTHCHECK: exit code 1: refused",
    });
  });

  test("inspecting a running container returns its process ID and the TCP ports that its image declares", () => {
    const State = {
      Status: "running",
      Pid: 4711,
      ExitCode: 0,
      OOMKilled: false,
      Error: "",
      StartedAt: "",
      FinishedAt: "",
    };
    const json = { Id: "ab", Name: "/web.1", Image: "sha256:1", State };
    const ExposedPorts = { "80/tcp": {}, "53/udp": {}, "443/tcp": {} };
    expect(readContainer({ ...json, Config: { ExposedPorts } })).toMatchObject({ pid: 4711, exposedPorts: [80, 443] });
    const ended = readContainer({ ...json, State: { ...State, Pid: 0 }, Config: { ExposedPorts: null } });
    expect([ended.pid, ended.exposedPorts]).toEqual([undefined, []]);
  });
});

test.each([
  ["web", "docker.io", "web", "latest"],
  ["library/web:v1", "docker.io", "library/web", "v1"],
  ["registry.lab:5000/shop/web:v2", "registry.lab:5000", "registry.lab:5000/shop/web", "v2"],
  ["registry.lab:5000/web", "registry.lab:5000", "registry.lab:5000/web", "latest"],
  ["localhost/web@sha256:ab", "localhost", "localhost/web", "sha256:ab"],
  ["index.docker.io/shop/web:v1", "docker.io", "index.docker.io/shop/web", "v1"],
  ["Registry.Lab/web:v1", "registry.lab", "Registry.Lab/web", "v1"],
])("the image %s has registry %s, repository %s and tag or digest %s", (reference, registry, repository, tag) => {
  expect(registryOf(reference)).toBe(registry);
  expect(splitReference(reference)).toEqual({ repository, tag });
});
