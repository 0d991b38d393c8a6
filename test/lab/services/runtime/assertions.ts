// Defines the assertions for the containers of compose.yaml. Each names some Compose keys, a probe to run, and the
// output that shows that the keys took effect.

export type Assertion = {
  readonly keys: string;
  readonly service: string;
  /** A script to run in the container or, if `inspect` is set, a format string for docker inspect. */
  readonly probe: string;
  readonly inspect?: true;
  readonly expected: string | RegExp;
};

/** Returns a script that prints a cgroup file, from the v1 hierarchy or else from the unified one. */
function readCgroupFile(old: string, unified: string): string {
  return `cat /sys/fs/cgroup/${old} 2>/dev/null || cat /sys/fs/cgroup/${unified}`;
}

export const ASSERTIONS: readonly Assertion[] = [
  {
    keys: "image command",
    service: "box",
    probe: "cat /proc/*/cmdline | tr 2>/dev/null; ps",
    expected: /sleep 100000/,
  },
  { keys: "hostname", service: "box", probe: "hostname", expected: "box" },
  { keys: "domainname", service: "box", probe: "cat /proc/sys/kernel/domainname", expected: "lab.test" },
  { keys: "environment", service: "box", probe: "echo $COLOUR", expected: "blue" },
  { keys: "working_dir", service: "box", probe: "pwd", expected: "/tmp" },
  { keys: "labels", service: "box", probe: '{{index .Config.Labels "tier"}}', inspect: true, expected: "front" },
  { keys: "extra_hosts", service: "box", probe: "grep db /etc/hosts", expected: /^10\.9\.9\.9\s+db$/ },
  // the node's resolver comes first
  {
    keys: "dns",
    service: "box",
    probe: "{{json .HostConfig.Dns}}",
    inspect: true,
    expected: /^\["[\d.]+\.1","10\.9\.9\.53"]$/,
  },
  { keys: "dns_search", service: "box", probe: "grep search /etc/resolv.conf", expected: "search lab.test" },
  { keys: "dns_opt", service: "box", probe: "grep options /etc/resolv.conf", expected: /^options .*\bndots:3$/ },
  // bit 12 is NET_ADMIN, bit 13 NET_RAW
  { keys: "cap_add cap_drop", service: "box", probe: "grep CapBnd /proc/1/status", expected: /[13579bdf]...$/ },
  { keys: "security_opt", service: "box", probe: "grep NoNewPrivs /proc/1/status", expected: /1$/ },
  { keys: "sysctls", service: "box", probe: "cat /proc/sys/net/core/somaxconn", expected: "777" },
  {
    keys: "ulimits ulimits.*.soft ulimits.*.hard",
    service: "box",
    probe: "grep open /proc/1/limits",
    expected: /\b1234\s+4321\b/,
  },
  { keys: "shm_size", service: "box", probe: "grep /dev/shm /proc/mounts", expected: /size=16384k/ },
  { keys: "read_only", service: "box", probe: "touch /x 2>&1 || true", expected: /Read-only file system/ },
  {
    keys: "tmpfs",
    service: "box",
    probe: "grep /scratch /proc/mounts; stat -c %a /scratch",
    expected: /size=1024k.*\n1770/,
  },
  {
    keys: "tmpfs",
    service: "box",
    probe: "cp /bin/busybox /tools/echo && /tools/echo runs; stat -c %u /tools",
    expected: "runs\n5",
  },
  {
    // the task becomes healthy within the deploy's timeout; the other settings come from the image
    keys: "healthcheck",
    service: "checked",
    probe: "{{json .Config.Healthcheck}}",
    inspect: true,
    expected: '{"Test":["CMD-SHELL","test -e /www"],"Interval":1000000000,"Retries":9}',
  },
  { keys: "init", service: "box", probe: "cat /proc/1/cmdline", expected: /docker-init/ },
  { keys: "stop_signal", service: "box", probe: "{{.Config.StopSignal}}", inspect: true, expected: "SIGUSR1" },
  { keys: "pids_limit", service: "box", probe: readCgroupFile("pids/pids.max", "pids.max"), expected: "55" },
  { keys: "oom_score_adj", service: "box", probe: "cat /proc/1/oom_score_adj", expected: "321" },
  {
    keys: "logging logging.driver logging.options",
    service: "box",
    probe: '{{.HostConfig.LogConfig.Type}} {{index .HostConfig.LogConfig.Config "max-size"}}',
    inspect: true,
    expected: "local 1m",
  },
  { keys: "runtime", service: "box", probe: "{{.HostConfig.Runtime}}", inspect: true, expected: "runc" },
  { keys: "volumes.bind.propagation", service: "box", probe: "grep /slave /proc/self/mountinfo", expected: /master:/ },
  { keys: "volumes.volume.nocopy", service: "box", probe: "ls /bin2 | cat", expected: "" },
  {
    keys: "volumes.tmpfs.size volumes.tmpfs.mode",
    service: "box",
    probe: 'grep " /work " /proc/mounts; stat -c %a /work',
    expected: /size=2048k.*\n711/,
  },
  {
    keys: "mem_limit",
    service: "limits",
    probe: readCgroupFile("memory/memory.limit_in_bytes", "memory.max"),
    expected: String(64 * 1024 * 1024),
  },
  {
    keys: "memswap_limit",
    service: "limits",
    probe: "cat /sys/fs/cgroup/memory/memory.memsw.limit_in_bytes 2>/dev/null || cat /sys/fs/cgroup/memory.swap.max",
    // cgroup v1 counts memory plus swap, the unified hierarchy only swap
    expected: /^(134217728|67108864)$/,
  },
  {
    keys: "cpu_shares",
    service: "limits",
    probe: readCgroupFile("cpu/cpu.shares", "cpu.weight"),
    expected: /^(333|13)$/,
  },
  {
    keys: "cpu_period cpu_quota",
    service: "limits",
    probe: `${readCgroupFile("cpu/cpu.cfs_quota_us", "cpu.max")}; cat /sys/fs/cgroup/cpu/cpu.cfs_period_us 2>/dev/null || true`,
    expected: /^20000\s50000$/,
  },
  { keys: "cpuset", service: "limits", probe: "grep Cpus_allowed_list /proc/1/status", expected: /\s0$/ },
  {
    keys: "devices devices.source devices.target devices.permissions",
    service: "limits",
    probe: "dd if=/dev/nought bs=1 count=1 2>/dev/null | cat >/dev/null && echo read; echo x > /dev/nought",
    expected: /^read/,
  },
  { keys: "user", service: "person", probe: "grep -E ^.id: /proc/1/status", expected: /Uid:\s1000\b[^]*Gid:\s1001\b/ },
  { keys: "group_add", service: "person", probe: "grep Groups /proc/1/status", expected: /\b1234\b/ },
  { keys: "entrypoint", service: "person", probe: "ps", expected: /sleep 90000/ },
  {
    keys: "cpus",
    service: "person",
    probe: `${readCgroupFile("cpu/cpu.cfs_quota_us", "cpu.max")}; cat /sys/fs/cgroup/cpu/cpu.cfs_period_us 2>/dev/null || true`,
    expected: /^25000\s100000$/,
  },
  { keys: "cgroup_parent", service: "person", probe: "cat /proc/1/cgroup", expected: /\/davit-lab\// },
  { keys: "cgroup", service: "terminal", probe: "cat /proc/1/cgroup", expected: /^\d+:(memory)?:\/$/m },
  { keys: "tty", service: "terminal", probe: "ls -l /proc/1/fd/0", expected: /\/dev\/pts\/0$/ },
  { keys: "stdin_open", service: "open", probe: "ls -l /proc/1/fd/0", expected: /pipe:/ },
  { keys: "pid", service: "host", probe: "cat /proc/1/comm", expected: /systemd|init/ },
  { keys: "userns_mode", service: "host", probe: "{{.HostConfig.UsernsMode}}", inspect: true, expected: "host" },
];

/** Keys whose effect cannot be verified here, with the reason. docs/compose.md lists them too. */
export const UNTESTED_KEYS: Readonly<Record<string, string>> = {
  annotations: "the lab's engine is Docker 20.10: annotations came with 24",
  "volumes.volume.subpath": "the lab's engine is Docker 20.10: subpath came with 26",
  cpu_rt_period: "the kernel here schedules no groups in real time",
  cpu_rt_runtime: "the kernel here schedules no groups in real time",
  gpus: "the machines here have no GPU",
  "gpus.capabilities": "the machines here have no GPU",
  "gpus.count": "the machines here have no GPU",
  "gpus.device_ids": "the machines here have no GPU",
  "gpus.driver": "the machines here have no GPU",
  "gpus.options": "the machines here have no GPU",
  privileged: "the lab's hosts have not all capabilities that a privileged container is given",
  storage_opt: "overlay2 on ext4 has no sizes",
};

/** Keys that have their own tests. */
export const SEPARATELY_TESTED_KEYS = [
  "blkio_config blkio_config.weight blkio_config.weight_device blkio_config.weight_device.path blkio_config.weight_device.weight",
  ...["read_bps", "read_iops", "write_bps", "write_iops"].map(
    (rate) => `blkio_config.device_${rate} blkio_config.device_${rate}.path blkio_config.device_${rate}.rate`,
  ),
  "device_cgroup_rules mem_swappiness oom_kill_disable ipc uts",
].flatMap((keys) => keys.split(" "));
