// Checks that a page is accessible and no wider than the window, and saves its screenshot in dist/screenshots.

import { join } from "node:path";
import axe from "axe-core";
import type { Page } from "playwright-core";
import { expect } from "vitest";

const SCREENSHOTS = join(import.meta.dirname, "..", "..", "dist", "screenshots");
const SIZES = {
  phone: { width: 375, height: 812 },
  tablet: { width: 768, height: 1_024 },
  desktop: { width: 1_280, height: 800 },
};

/** Checks the page as it is now on a phone, a tablet and a desktop. */
export async function expectUsableAtAllSizes(page: Page, name: string): Promise<void> {
  await page.evaluate(axe.source);
  for (const [device, size] of Object.entries(SIZES)) {
    await page.setViewportSize(size);
    await expectUsable(page, `${device}-light/${name}`);
  }
}

/** The page must have loaded axe-core. */
export async function expectUsable(page: Page, name: string): Promise<void> {
  await page.screenshot({ path: join(SCREENSHOTS, `${name}.png`), caret: "initial" });
  const violations = await page.evaluate<readonly axe.Result[]>(
    `axe.run({ iframes: false, preload: false, resultTypes: ["violations"] }).then((all) => all.violations)`,
  );
  expect
    .soft(
      violations.map(({ id, nodes }) => `${id}: ${nodes[0]?.html} ${nodes[0]?.failureSummary}`),
      name,
    )
    .toEqual([]);
  expect.soft(await page.evaluate("document.documentElement.scrollWidth - innerWidth"), name).toBe(0);
}
