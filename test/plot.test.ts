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
## Overlay
| | vxlan | \`kernel\` | offload | \`kernel\` |
|---|---|---|---|---|
| TCP, one stream, Gbit/s | 5 | 1.1 | 9 | 9 |
| 64-byte UDP, packets/s | 50 k | 1.2 | 9 | 9 |
| latency p50 / p99, µs | 50 / 90 | 0.5 / 0.9 | 9 | 9 |
### Encrypted networks
| | TCP |
| the kernel's vxlan | 6,000, 9 |
| **Shoal** | 3,000, 9 |
| wireguard-go | 1,000, 9 |
## Published ports
| | new connections/s | keep-alive requests/s | bulk |
| ratio to DNAT into vxlan | 1.3 | 1.4 | 1.5, 9 |
## Control plane
| clients | ratio |
| 16 | 9 |
| 1 | 1.6 |
| 64 | 1.7 |
`;

t.test('the plot takes each figure from its cell, and names one that is missing', async (t) => {
  t.strictSame(
    drawPlot(TABLES)
      .match(/(?<=>)[\d.]+(?=×)/g)
      .map(Number),
    [1.1, 1.2, 2, 3, 0.5, 1.3, 1.4, 1.5, 1.6, 1.7],
  );
  t.throws(
    () => drawPlot(TABLES.replace('| 1.7 |', '| – |')),
    /no figure in section 'Control plane', row '64', column 'ratio'/,
  );
});
