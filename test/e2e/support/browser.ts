import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { chromium } from 'playwright-core';
import { until } from '../../support/until.ts';
import { scratch, shoalArgv, type TestLab } from './lab.ts';
import { start, type Teardown } from './process.ts';

const TIMEOUT_MS = 90_000;

/** A tab of Debian's chromium, which runs in a node's namespace and so reaches only the lab. */
export async function openBrowser(t: Teardown, { lab }: TestLab, node: string) {
  const folder = scratch(t);
  const executablePath = join(folder, 'chromium');
  writeFileSync(
    executablePath,
    `#!/bin/sh\nexec ${lab.commandIn(node, ['chromium']).join(' ')} "$@"\n`,
    { mode: 0o755 },
  );
  const browser = await chromium.launch({
    executablePath,
    args: ['--disable-gpu'],
    env: { ...process.env, HOME: folder },
  });
  t.teardown(() => browser.close());
  const page = await browser.newPage();
  page.setDefaultTimeout(TIMEOUT_MS);
  /** Exceptions, and what the page's security policy blocked. */
  const errors: string[] = [];
  const requests: string[] = [];
  page.on('pageerror', ({ message }) => errors.push(message));
  page.on(
    'console',
    (message) => /Content.Security.Policy/.test(message.text()) && errors.push(message.text()),
  );
  page.on('request', (request) => requests.push(request.url()));
  return {
    page,
    errors,
    requests,
    /** Waits for a table row that contains all `texts`. @returns Its cells. */
    async row(...texts: readonly (string | RegExp)[]): Promise<string[]> {
      const found = texts
        .reduce((rows, hasText) => rows.filter({ hasText }), page.locator('tbody tr'))
        .first();
      return found.evaluate(({ children }) => [...children].map((cell) => cell.textContent));
    },
    /** Saves a picture if `SHOAL_SCREENSHOTS` names a folder. */
    async screenshot(name: string): Promise<void> {
      const pictures = process.env['SHOAL_SCREENSHOTS'];
      if (pictures) await page.screenshot({ path: join(pictures, `${name}.png`), fullPage: true });
    },
  };
}

/** Starts `shoal ui` on a node, and waits for the address that it prints. */
export async function serveUi(t: Teardown, { lab }: TestLab, node: string, ...flags: string[]) {
  const ui = start(t, lab.commandIn(node, [...shoalArgv, 'ui', ...flags]), {
    env: lab.envOf(node),
  });
  const url = await until('an address', TIMEOUT_MS, () =>
    /http:\S+\/\n/.exec(ui.output())?.[0].trim(),
  );
  return { ui, url };
}
