import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../src/base/io/package-root.js';

const { drawPlot, PLOT, SOURCE } = await import(
  new URL('../scripts/plot.mjs', import.meta.url).href
);
const read = (path: string) => readFileSync(join(packageRoot(), path), 'utf8');

t.test("the README's plot shows the current figures", async (t) => {
  t.match(read('README.md'), `](${PLOT})`);
  t.ok(read(PLOT) === drawPlot(read(SOURCE)), `${PLOT} is current: otherwise run 'npm run plot'`);
});

const TABLES = `
| routed TCP, Gbit/s | 9 | kernel VXLAN | 9 | 9 |
| TCP, Gbit/s | 9 | kernel VXLAN | 9 | 1.1 (1.0–1.2) |
| 64-byte UDP, packets/s | 9 | kernel VXLAN | 9 | 1.2 |
| round trip p50, µs | 9 | kernel VXLAN | 9 | 0.5 |
| encrypted TCP, Gbit/s | 9 | kernel VXLAN | 9 | 0.5 |
| encrypted TCP, Gbit/s | 9 | wireguard-go | 9 | 3 |
| published port, connections/s | 9 | DNAT into VXLAN | 9 | 1.3 |
| published port, keep-alive requests/s | 9 | DNAT into VXLAN | 9 | 1.4 |
| 1 client, writes/s | 9 | etcd | 9 | 1.6 |
| 64 clients, writes/s | 9 | etcd | 9 | 1.7 |
`;

t.test('the plot takes each figure from its cell, and names one that is missing', async (t) => {
  t.strictSame(
    drawPlot(TABLES)
      .match(/(?<=>)[\d.]+(?=×)/g)
      .map(Number),
    [1.1, 1.2, 2, 3, 0.5, 1.3, 1.4, 1.6, 1.7],
  );
  t.throws(
    () => drawPlot(TABLES.replace('| 1.7 |', '| – |')),
    /no ratio of '64 clients, writes\/s' to etcd/,
  );
});
