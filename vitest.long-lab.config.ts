import { defineConfig } from "vitest/config";
import lab from "./vitest.lab.config.ts";

// What takes long on real hosts: crashes, reboots, updates under load, upgrades, and the kernel's part of the network.
// Many of these files put the hosts under load or measure a failover, so two cores are too few for a third lab.
export default defineConfig({ ...lab, test: { ...lab.test, include: ["test/lab/long/*.test.ts"], maxWorkers: 2 } });
