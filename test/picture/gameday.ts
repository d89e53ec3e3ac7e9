/**
 * `npm run picture:gameday` runs examples/redis-sentinel once. It saves the lanes of the HTML report as the README's
 * picture, and puts the terminal's output into docs/partition-tests.md.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { chromium } from 'playwright-core';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { selectApps } from '../apps/catalog.ts';
import { importStandIn, listImages, listNeeds } from '../apps/images.ts';
import { scratch } from '../e2e/support/lab.ts';
import { run } from '../e2e/support/process.ts';
import { TestEngine } from '../support/engine.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { outputOf } from '../support/run.ts';

const WIDTH_PX = 860;
const GUIDE = join(packageRoot(), 'docs/partition-tests.md');
const SHOWN_OUTPUT = /(?<=--html report\.html\n…\n)[^`]+/;

const apps = selectApps(['redis-sentinel']);
const obstacle = skipUnless(...listNeeds(apps), 'chromium', 'script');
if (obstacle) throw new Error(`The picture ${obstacle}.`);
const teardowns: (() => unknown)[] = [];
const t = { teardown: (end: () => unknown) => void teardowns.unshift(end) };
try {
  const engine = await TestEngine.up(t);
  for (const image of listImages(apps))
    await importStandIn([engine.socket], image, { isSelfContained: true });
  const html = process.argv[2] ?? join(scratch(t), 'report.html');
  const command =
    'stty cols 80 rows 24; "$ROOT/bin/shoal" gameday "$ROOT/examples/redis-sentinel/partitions.yaml" --html "$HTML"';
  const { stdout } = await run(['script', '-qec', command, join(scratch(t), 'typescript')], {
    env: {
      ROOT: packageRoot(),
      HTML: html,
      NO_COLOR: '1',
      SHOAL_BUILDER: `unix://${engine.socket}`,
    },
    timeoutMs: 900_000,
  });
  process.stdout.write(stdout);
  const screen = /^FAILED: .*Two primaries: .*/ms.exec(stdout.replaceAll('\r', ''))?.[0];
  if (screen === undefined) throw new Error('The run did not show two primaries.');
  writeFileSync(
    GUIDE,
    readFileSync(GUIDE, 'utf8').replace(SHOWN_OUTPUT, () => screen),
  );

  const executablePath = (await outputOf(['which', 'chromium'])).trim();
  const browser = await chromium.launch({ executablePath, args: ['--disable-gpu'] });
  t.teardown(() => browser.close());
  const viewport = { width: WIDTH_PX, height: 600 };
  const page = await browser.newPage({ viewport, deviceScaleFactor: 2 });
  await page.goto(pathToFileURL(html).href);
  const path = join(packageRoot(), 'docs/gameday.png');
  await page.locator('figure:has(.lanes)').screenshot({ path });
} finally {
  for (const end of teardowns) await end();
}
