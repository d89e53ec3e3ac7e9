/** `npm run picture` breaks a lab in two ways, and saves its status page as the picture of docs/monitor.md. */
import { join } from 'node:path';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { openBrowser, serveUi } from '../e2e/support/browser.ts';
import { TestLab } from '../e2e/support/lab.ts';
import { skipUnless } from '../support/prerequisites.ts';

const WIDTH_PX = 1000;
const CRASH =
  'echo "reading /etc/billing.conf"; echo "error: cannot connect to db:5432" >&2; exit 1';

const obstacle = skipUnless('lab', 'chromium');
if (obstacle) throw new Error(`The picture ${obstacle}.`);
const teardowns: (() => unknown)[] = [];
const t = { teardown: (end: () => unknown) => void teardowns.unshift(end) };
try {
  const lab = await TestLab.up(t, { nodes: 5 });
  const shoal = async (words: string, ...more: string[]) => {
    const { code, stderr } = await lab.shoal('node1', ...words.split(' '), ...more);
    if (code !== 0) throw new Error(`shoal ${words}: ${stderr}`);
  };
  await shoal('service create --name web --replicas 4 host shoal hello');
  await shoal('service create --detach --name billing host sh -c', CRASH);
  await shoal('fault add loss 30% node2-node4 --plane data --for 3m');
  const { page } = await openBrowser(t, lab, 'node1');
  await page.setViewportSize({ width: WIDTH_PX, height: 600 });
  await page.goto((await serveUi(t, lab, 'node1')).url);
  await page.locator('pre').waitFor();
  await page.locator('.map .label.lossy').waitFor();
  const map = (await page.locator('figure:has(.map)').boundingBox())!;
  const clip = { x: 0, y: 0, width: WIDTH_PX, height: map.y + map.height + 10 };
  await page.screenshot({ path: join(packageRoot(), 'docs/page.png'), fullPage: true, clip });
} finally {
  for (const end of teardowns) await end();
}
