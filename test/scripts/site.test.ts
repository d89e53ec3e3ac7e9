import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { chromium } from 'playwright-core';
import t from 'tap';
import { packageRoot } from '../../src/base/io/package-root.ts';
import { scratch } from '../e2e/support/lab.ts';
import { must } from '../e2e/support/process.ts';
import { skipUnless } from '../support/prerequisites.ts';

const { toolFolder } = await import(new URL('../../scripts/tool-paths.mjs', import.meta.url).href);
const skip =
  (toolFolder('mdbook') === undefined && skipUnless('lab', 'mdbook')) ||
  skipUnless('lab', 'chromium');

t.test('the manual is a site', { skip, timeout: 300_000 }, async (t) => {
  const site = scratch(t);
  await must([process.execPath, join(packageRoot(), 'scripts/site.mjs'), site], {
    timeoutMs: 120_000,
  });
  const list = (folder: string, ending: string) =>
    readdirSync(folder, { encoding: 'utf8', recursive: true }).filter((name) =>
      name.endsWith(ending),
    );
  const read = (name: string) => readFileSync(join(site, name), 'utf8');

  const pages = list(join(packageRoot(), 'docs'), '.md').map((name) =>
    join('docs', name.replace('README.md', 'index.md').replace(/md$/, 'html')),
  );
  t.strictSame(
    list(site, '.html')
      .filter((name) => name.startsWith('docs/'))
      .sort(),
    pages.sort(),
  );
  const broken = [...pages, 'index.html', 'ARCHITECTURE.html', 'CHANGELOG.html'].flatMap((page) =>
    Array.from(read(page).matchAll(/ (?:href|src)="([^":#]*)(?:#([^"]+))?"/g))
      .filter(([, file, anchor]) => {
        const target = file ? join(dirname(page), file) : page;
        if (!existsSync(join(site, target))) return true;
        return anchor !== undefined && !read(target).includes(` id="${anchor}"`);
      })
      .map(([link]) => `${page}:${link}`),
  );
  t.strictSame(broken, []);

  const executablePath = (await must(['sh', '-c', 'command -v chromium'])).trim();
  const browser = await chromium.launch({ executablePath, args: ['--disable-gpu'] });
  t.teardown(() => browser.close());
  const tab = await browser.newPage({ viewport: { width: 375, height: 740 }, offline: true });
  tab.setDefaultTimeout(120_000);
  const open = (page: string) => tab.goto(`${pathToFileURL(site)}/${page}`);
  for (const page of ['docs/tutorial.html', 'docs/reference/labels.html']) {
    await open(page);
    const widthPixels = await tab.evaluate('document.documentElement.scrollWidth');
    t.equal(widthPixels, 375, `${page} fits a phone`);
  }
  await open('docs/index.html?search=floating+address');
  t.match(await tab.locator('[id$=searchresults] li').first().textContent(), /floating address/i);
  await open('docs/reference/nodes.html');
  t.match(await tab.locator('.mermaid svg .node').first().textContent(), 'Unknown');
});
