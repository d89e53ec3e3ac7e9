import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { pageHtml, VIEW_PATH, VIEWS } from '../../src/health/page/index.ts';
import { FLOW_GRAPHS } from '../health/page/flow-graphs.ts';
import { skipUnless } from '../support/prerequisites.ts';
import { until } from '../support/until.ts';
import { openBrowser, serveUi } from './support/browser.ts';
import { FIND_GRAPH_FAULTS } from './support/graph-faults.ts';
import { scratch, TestLab } from './support/lab.ts';
import { must, start } from './support/process.ts';

const skip = skipUnless('lab', 'chromium', 'curl', 'busybox');
const HOME = 'http://127.0.0.1:9477/';
const MARKUP = `</script><!--<img src=x onerror="alert('x')">&amp;`;
const HOSTILE = `${MARKUP}\x1b[2J\n\u202e`;
const SHOWN = `${MARKUP}\\x1b[2J\\x0a\\u202e`;

t.test('pages in a browser', { skip }, async (t) => {
  const lab = await TestLab.up(t, { nodes: 2, extraFlags: ['--metrics-address', '0.0.0.0:9477'] });
  const inNode = (node: string, ...command: string[]) => lab.lab.commandIn(node, command);
  const create = (Name: string, Command: string[], task: object = {}, service: object = {}) =>
    lab.call('node1', 'POST', '/services/create', {
      Name,
      TaskTemplate: {
        ContainerSpec: { Image: 'host', User: 'root', Command, Env: ['KEY=password'] },
        ...task,
      },
      ...service,
    });
  await lab.createNetwork('mesh');
  const Networks = [{ Target: 'mesh' }];
  await create(
    'web',
    ['busybox', 'httpd', '-f', '-h', '/proc/sys/fs'],
    { Networks },
    {
      Mode: { Global: {} },
      Labels: { [HOSTILE]: 'password' },
      EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 8080 }] },
    },
  );
  await create('waits', ['sleep', 'inf'], {
    Placement: { Constraints: ['node.labels.disk==ssd'] },
  });
  await create(
    'crashes',
    ['sh', '-c', 'echo "password $0" >&2; exit 3', HOSTILE.replace('\n', '')],
    {
      RestartPolicy: { Delay: 3600e9 },
      Placement: { Constraints: ['node.hostname==node2'] },
    },
  );
  await create(
    'deaf',
    ['sleep', 'inf'],
    { Networks },
    {
      Labels: {
        'shoal.check': 'tcp',
        'shoal.check.port': '80',
        'shoal.check.interval': '500ms',
        'shoal.ready-timeout': 'off',
      },
    },
  );
  const { page, row, errors, requests, screenshot } = await openBrowser(t, lab, 'node1');
  const open = async (view: keyof typeof VIEWS) => {
    await page.locator(`nav a[href="#${view}"]`).press('Enter');
    await page.locator('h1', { hasText: VIEWS[view] }).waitFor();
  };
  const isTooWide = () => page.evaluate('document.documentElement.scrollWidth > innerWidth');

  await t.test('the overview names problems, and follows the traffic', async (t) => {
    const load = 'while :; do curl -sm2 -o /dev/null 127.0.0.1:8080; sleep 0.3; done';
    start(t, inNode('node1', 'sh', '-c', load));
    await page.goto(HOME);
    t.ok((await must(inNode('node1', 'curl', '-fs', HOME))).length < 300_000);
    const problem = (hasText: RegExp) => page.locator('section.notice', { hasText }).waitFor();
    await problem(/waits.*scheduling constraints not satisfied.*Remedy.*tasks_missing/);
    await problem(/crashes.*non-zero exit \(3\).*Remedy/);
    await problem(/deaf.*Remedy.*tasks_unhealthy/);
    await page.getByText('The swarm is failing').waitFor();
    await until('flows', 60_000, async () => Number((await row('tcp/8080', 'web'))[3]) > 0);
    const legend = /time:?\d\d:\d\d:\d\d.*tcp\/8080 web:?(?!0 )[\d.]+ \/s/;
    await page.locator('figure', { hasText: 'New flows' }).filter({ hasText: legend }).waitFor();
    t.equal(await page.locator('.map > svg line.direct').count(), 1);
    t.notMatch(await page.locator('main').textContent(), 'password');
    await screenshot('overview');
  });

  await t.test('all views work by keyboard', async (t) => {
    for (const key of ['Tab', 'Tab', 'Enter']) await page.keyboard.press(key);
    await row('node2', 'worker', 'ready', 'alive');
    await screenshot('nodes');
    await page.locator('.map > svg a', { hasText: 'node2' }).first().press('Enter');
    await row('web.node2', 'running', '% of a core', 'iB');
    await row('node1', 'direct', /\d ms/);
    await page.locator('figure', { hasText: /processor:?[\d.]+ %.*memory:?[\d.]+ %/ }).waitFor();
    await screenshot('node');
    await open('networks');
    t.match(await row('mesh', 'attachable'), ['mesh', '10.0.1.0/24', '4097']);
    await screenshot('networks');
    await open('control');
    await row('node1', 'leader', 'reachable');
    await screenshot('control');
    await open('events');
    await row('service web', 'create');
    await open('services');
    await screenshot('services');
    await page.getByRole('searchbox').fill('DEAF');
    await until('filtered', 60_000, async () => (await page.locator('tbody tr').count()) === 1);
    await page.getByRole('link', { name: 'deaf' }).press('Enter');
    await row('deaf.1', 'running', 'unhealthy');
  });

  await t.test("a service's view says why a task waits, until it runs", async (t) => {
    await page.goto(`${HOME}#services/waits`);
    await row('waits.1', 'pending', 'no suitable node');
    await screenshot('service');
    const { code } = await lab.shoal(
      'node1',
      'node',
      'update',
      '--label-add',
      'disk=ssd',
      '--label-add',
      `${HOSTILE.replaceAll('=', '')}=password`,
      'node2',
    );
    t.equal(code, 0);
    await row('waits.1', 'node2', 'running');
  });

  await t.test('on a phone in the dark, labels stay text and values stay hidden', async (t) => {
    const background = () => page.evaluate('getComputedStyle(document.body).backgroundColor');
    const light = await background();
    await page.emulateMedia({ colorScheme: 'dark' });
    await page.setViewportSize({ width: 360, height: 740 });
    t.not(await background(), light);
    for (const view of ['nodes', 'services/web', 'services/crashes']) {
      await page.goto(`${HOME}#${view}`);
      if (view === 'nodes') await row(SHOWN.replaceAll('=', ''), 'node2');
      else if (view === 'services/web') await row(SHOWN, 'shoal ui');
      else await page.getByText("'shoal ui' shows the last log lines of crashes.1").waitFor();
      t.equal(await page.locator('img').count(), 0);
      t.notMatch(await page.locator('main').textContent(), 'password');
      t.equal(await isTooWide(), false);
      await screenshot(`phone-${view.replace('/', '-')}`);
    }
    t.strictSame(
      requests.filter((url) => !url.startsWith(HOME)),
      [],
    );
    await page.setViewportSize({ width: 1280, height: 720 });
  });

  const statusOf = (node: string, ...args: string[]) =>
    must(inNode(node, 'curl', '-so', '/dev/null', '-w', '%{http_code}', ...args));

  await t.test('other hosts and other web sites get only metrics', async (t) => {
    const remote = `http://${lab.lab.node('node1').address}:9477`;
    t.equal(await statusOf('node2', `${remote}/metrics`), '200');
    t.equal(await statusOf('node2', '-H', 'Host: localhost', remote + VIEW_PATH), '403');
    t.equal(
      await statusOf('node1', '-H', 'Host: localhost.example', HOME + VIEW_PATH.slice(1)),
      '403',
    );
  });

  await t.test("with a login, a manager shows the log of another node's failed task", async (t) => {
    const { url } = await serveUi(t, lab, 'node1');
    await page.goto(`${url}#services/crashes`);
    t.equal(await page.locator('pre').textContent(), `password ${MARKUP}\\u202e`);
    t.equal(await page.locator('img').count(), 0);
    await row('crashes.1', 'waiting', /restarts in \d+ min/);
    await row('crashes.1', 'failed', / ago/);
  });

  await t.test('a stack leads to its services, and the log of a running task grows', async (t) => {
    const Labels = { 'com.docker.stack.namespace': 'shop' };
    const ticks = 'i=0; while :; do echo "tick $((i += 1))"; sleep 1; done';
    await create('shop_clock', ['sh', '-c', ticks], {}, { Labels });
    const { url } = await serveUi(t, lab, 'node1');
    await page.goto(`${url}#stacks`);
    await page.getByRole('link', { name: 'shop', exact: true }).press('Enter');
    await page.getByRole('link', { name: 'shop_clock' }).press('Enter');
    const log = page.locator('pre', { hasText: 'tick' });
    const first = await log.textContent();
    await until('more lines', 60_000, async () => (await log.textContent()) !== first);
    await screenshot('running');
    await page.getByRole('link', { name: 'log', exact: true }).press('Enter');
    await page.goto(HOME + new URL(page.url()).hash);
    await page.getByText("'shoal ui' shows the last log lines of shop_clock.1").waitFor();
    t.notMatch(await page.locator('main').textContent(), /tick \d/);
  });

  await t.test("shoal ui shows a worker's page, and passes on nothing else", async (t) => {
    const { ui, url } = await serveUi(t, lab, 'node1', '--node', 'node2');
    await page.goto(url);
    for (const view of Object.keys(VIEWS)) await open(view as keyof typeof VIEWS);
    await page.goto(`${url}#services/web`);
    await row('web.node2', 'running');
    t.match(await page.locator('hgroup').textContent(), 'node2: worker');
    t.strictSame(await row(SHOWN), [SHOWN, 'password']);
    t.equal(await statusOf('node1', `${url}swarm`), '404');
    t.equal(await statusOf('node1', new URL(VIEW_PATH, url).href), '403');
    t.equal((await ui.stop('SIGINT')).code, 0);
    t.match(await page.getByRole('alert').textContent(), 'The agent does not answer');
    await screenshot('worker');
  });

  await t.test('a report is one file, in which all strings stay text', async (t) => {
    const text = HOSTILE;
    const chart = { title: text, unit: text };
    const path = join(scratch(t), 'report.html');
    const node = { name: text, view: text, isManager: true, state: 'well' } as const;
    const spans = [{ from: 2, to: 5 }];
    const html = pageHtml({
      title: text,
      subtitle: text,
      blocks: [
        { kind: 'heading', text },
        { kind: 'text', text },
        { kind: 'facts', facts: [[text, text]] },
        { kind: 'table', header: [text], rows: [[{ text, view: text }]] },
        {
          kind: 'heat-map',
          ...chart,
          names: [text, 'b'],
          values: [
            [null, 10],
            [4, null],
          ],
          better: 'higher',
        },
        { kind: 'text', text, tone: 'bad', details: [[text, text]] },
        { kind: 'log', ...chart, lines: [text] },
        {
          kind: 'gantt',
          ...chart,
          end: 10,
          rows: [{ tag: text, label: text, result: text, tone: 'bad', spans, lines: [text] }],
        },
        {
          kind: 'map',
          ...chart,
          groups: [{ count: 2, nodes: [node, node] }],
          links: [{ from: 0, to: 0, kind: 'cut', label: text }],
        },
        { kind: 'bars', ...chart, bars: [{ name: text, value: 1, samples: [1, 2] }] },
        {
          kind: 'plot',
          ...chart,
          xLabel: text,
          x: [0, 1, 2],
          series: [{ name: text, values: [1, 3, null] }],
          bands: [{ from: 0.5, to: 1, label: text }],
        },
      ],
    });
    writeFileSync(path, html);
    await page.goto('about:blank');
    requests.length = 0;
    await page.goto(`file://${path}`);
    await page.locator('canvas').waitFor();
    t.equal((await page.locator('main').textContent())!.split(SHOWN).length - 1, 40);
    t.ok(await page.locator('.gantt pre').isVisible(), "a failure's output needs no click");
    t.match(await page.locator('.gantt i').getAttribute('style'), 'left: 20%; width: 30%');
    t.equal(await page.locator('img').count(), 0);
    t.match(await page.locator('.heat').last().getAttribute('style'), '--heat: 60%');
    t.strictSame(requests, [`file://${path}`]);
    await screenshot('report');
  });

  await t.test('graphs of flows are readable, also on a phone', async (t) => {
    for (const [name, graph] of Object.entries(FLOW_GRAPHS)) {
      const path = join(scratch(t), 'graph.html');
      writeFileSync(path, pageHtml({ title: name, blocks: [graph] }));
      for (const width of [1280, 360]) {
        await page.setViewportSize({ width, height: 740 });
        await page.goto(`file://${path}`);
        t.equal(await page.locator('.graph .port').count(), graph.edges.length);
        t.strictSame(await page.evaluate(FIND_GRAPH_FAULTS), [], `${name} at ${width} px`);
        await screenshot(`flows-${name}-${width}`);
      }
    }
  });
  t.strictSame(errors, []);
});
