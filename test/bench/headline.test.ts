import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { commandOf, type PartName } from '../../bench/headline/parts.ts';
import { type Reports, summarize, updatePage } from '../../bench/headline/render.ts';
import { packageRoot } from '../../src/base/io/package-root.ts';

const { drawPlot } = await import(new URL('../../scripts/plot.mjs', import.meta.url).href);
const PAGE = readFileSync(join(packageRoot(), 'docs/benchmarks.md'), 'utf8');
const machine = { processor: 'Test <CPU>', cores: 2, memoryGiB: 8, kernel: '6.1' };

/** Reports the paths and wires that the part's command asks for. Shoal is twice its peer, and the other build is 777. */
function reportOf(part: PartName, metrics: string) {
  const argv = commandOf(part, '/other');
  const listOf = (flag: string) => argv.find((_, i) => argv[i - 1] === flag)?.split(',');
  const samplesOf = (path: string) => {
    if (path.startsWith('other-')) return Array(7).fill(777);
    const isPeer = /^(kernel|kernel-docker|kernel-routed|wireguard-go|floor|dnat-.*|etcd)$/.test(
      path,
    );
    return isPeer ? Array(7).fill(1000) : [1800, 2000, null, 2000, 2000, 2000, 2400];
  };
  const figures = Object.fromEntries(
    (listOf('--paths') ?? ['etcd', 'shoal', 'other-shoal']).map((path) => [
      path,
      Object.fromEntries(metrics.split(' ').map((name) => [name, { samples: samplesOf(path) }])),
    ]),
  );
  const wires = listOf('--wires')?.map((wire) => [wire, { figures }]);
  return { machine, ...(wires ? { wires: Object.fromEntries(wires) } : { figures }) };
}

const runs = {
  ours: [{ wallSeconds: 40, cpuSeconds: 50, packages: 60 }],
  other: [{ wallSeconds: 80 }],
};
const REPORTS: Reports = {
  overlay: reportOf('overlay', 'tcp1 cpuPerGb udp64 latencyP50'),
  offload: reportOf('offload', 'tcp1'),
  routes: reportOf('routes', 'tcp1'),
  encrypted: reportOf('encrypted', 'tcp1 cpuPerGb'),
  latency: reportOf('latency', 'latencyP50 restLatencyP50 bulkLatencyP99'),
  'no-aes': reportOf('no-aes', 'tcp1'),
  ports: reportOf('ports', 'newConnections keepAlive'),
  'host-ports': reportOf('host-ports', 'newConnections keepAlive bulk1'),
  raft: { ...reportOf('raft', 'writes1 writes64 writes256'), versions: { etcd: '3.4' } },
  gap: reportOf('gap', 'replace kill'),
  'first-run': { machine, firstRun: runs, install: runs },
};

t.test('a complete run fills every table and the plot, and skips failed rounds', async (t) => {
  const { page, missing } = updatePage(PAGE, REPORTS);
  t.strictSame(missing, []);
  t.match(page, '| 1 client, writes/s | 2,000 | etcd | 1,000 | 2.00 (1.80–2.40) |');
  for (const peer of ['kernel VXLAN', 'VXLAN as in Docker'])
    t.match(page, `| TCP, Gbit/s | 2,000 | ${peer} | 1,000 | 2.00 (1.80–2.40) |`);
  t.match(page, '| longest gap after SIGKILL, ms | 2,000 | 1,800–2,400 |');
  t.match(page, '--parts raft` on Test \\<CPU\\>, 2 cores, kernel 6.1, etcd 3.4.');
  t.strictSame([...new Set(drawPlot(page).match(/(?<=>)[\d.]+(?=×)/g))], ['2.00', '0.50']);
  t.equal(updatePage(page, REPORTS).page, page, 'rendering is idempotent');
  const prose = (text: string) => text.replace(/<!-- generated.*?<!-- end/gs, '');
  t.equal(prose(page), prose(PAGE));
});

t.test('the other build is printed, but not written to the page', async (t) => {
  const lines = summarize(REPORTS)
    .flat()
    .map((cells) => cells.join('|'));
  t.ok(lines.includes('1 client, writes/s|2,000|etcd|1,000|2.00 (1.80–2.40)|777|2.57 (2.32–3.09)'));
  t.ok(lines.includes('install.sh, s|40|40–40|80|0.50 (too few rounds)'));
  t.notMatch(updatePage(PAGE, REPORTS).page, '| 777 |');
  t.notMatch(commandOf('ports').join(' '), 'other');
});

t.test('incomplete or inconsistent results change nothing', async (t) => {
  const raft = reportOf('raft', 'writes1');
  t.equal(updatePage(PAGE, { raft }).page, PAGE);
  t.strictSame(updatePage(PAGE, { ...REPORTS, raft }).missing, ['raft']);
  const gap = { machine: { ...machine, cores: 4 } };
  t.throws(() => updatePage(PAGE, { ...REPORTS, gap }), /different machines/);
  t.throws(() => updatePage(PAGE.replace('<!-- end: gap -->', ''), REPORTS), /lacks the markers/);
});
