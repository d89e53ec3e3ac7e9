// `npm run plot` draws the README's plot from the tables of docs/benchmarks.md.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));
export const SOURCE = 'docs/benchmarks.md';
export const PLOT = 'docs/headline.svg';

/**
 * Each bar is a ratio to the peer in which more is better.
 *
 * @param {(row: string, peer: string) => number} read
 */
function groupsOf(read) {
  const [vxlan, dnat] = ['kernel VXLAN', 'DNAT into VXLAN'];
  return {
    'Overlay, against kernel VXLAN': {
      'TCP, one stream': read('TCP, Gbit/s', vxlan),
      '64-byte packets': read('64-byte UDP, packets/s', vxlan),
      'Median round trip, inverted': 1 / read('round trip p50, µs', vxlan),
    },
    'Encrypted overlay, TCP': {
      'Against wireguard-go': read('encrypted TCP, Gbit/s', 'wireguard-go'),
      'Against unencrypted VXLAN': read('encrypted TCP, Gbit/s', vxlan),
    },
    'Published port, against DNAT into kernel VXLAN': {
      'New connections': read('published port, connections/s', dnat),
      'Keep-alive requests': read('published port, keep-alive requests/s', dnat),
    },
    'Control plane, against etcd': {
      'Writes with one client': read('1 client, writes/s', 'etcd'),
      'Writes with 64 clients': read('64 clients, writes/s', 'etcd'),
    },
  };
}

/** Reads ratios from the tables that `npm run bench -- headline` writes. @param {string} markdown */
function ratioReader(markdown) {
  const rows = markdown.split('\n').map((line) => line.split('|').map((cell) => cell.trim()));
  return (/** @type {string} */ row, /** @type {string} */ peer) => {
    const cells = rows.find(([, title, , against]) => title === row && against === peer);
    const ratio = Number.parseFloat(cells?.[5] ?? '');
    if (ratio > 0) return ratio;
    throw new Error(
      `${SOURCE} has no ratio of '${row}' to ${peer}: run 'npm run bench -- headline', or change scripts/plot.mjs`,
    );
  };
}

const WIDTH = 720;
const MARGIN = 20;
const BARS_LEFT = 270;
const BARS_WIDTH = 380;
const ROW_HEIGHT = 22;
/** The plot has its own background, because a page may be light while the reader's system is dark. */
const STYLE = `
svg { font: 13px system-ui, sans-serif; fill: #17212b }
.card { fill: #fff; stroke: #dde3e9 } .muted { fill: #586675 } .bar { fill: #2b8fd0 } line { stroke: #17212b }
@media (prefers-color-scheme: dark) {
  svg { fill: #e4eaf0 } .card { fill: #18212a; stroke: #2c3946 } .muted { fill: #9aa9b8 } line { stroke: #e4eaf0 }
}
`;

/** Returns the SVG. @param {string} markdown This is the text of docs/benchmarks.md. */
export function drawPlot(markdown) {
  const groups = Object.entries(groupsOf(ratioReader(markdown)));
  const longest = Math.max(1, ...groups.flatMap(([, bars]) => Object.values(bars)));
  const width = (/** @type {number} */ ratio) => Math.round((BARS_WIDTH * ratio) / longest);
  const peerX = BARS_LEFT + width(1);
  const parts = [];
  let y = 56;
  for (const [title, bars] of groups) {
    y += ROW_HEIGHT + 10;
    parts.push(`<text x="${MARGIN}" y="${y}" font-weight="600">${title}</text>`);
    const top = y + 6;
    for (const [name, ratio] of Object.entries(bars)) {
      y += ROW_HEIGHT;
      parts.push(
        `<text x="${MARGIN + 12}" y="${y}">${name}</text>`,
        `<rect class="bar" x="${BARS_LEFT}" y="${y - 12}" width="${width(ratio)}" height="15" rx="2"/>`,
        `<text x="${BARS_LEFT + width(Math.max(ratio, 1)) + 6}" y="${y}">${ratio.toFixed(2)}×</text>`,
      );
    }
    parts.push(`<line x1="${peerX}" x2="${peerX}" y1="${top}" y2="${y + 7}"/>`);
  }
  const height = y + ROW_HEIGHT + MARGIN;
  const heading = "Shoal's speed as a multiple of its peer's";
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" role="img">
<title>${heading}</title>
<style>${STYLE}</style>
<rect class="card" x="0.5" y="0.5" width="${WIDTH - 1}" height="${height - 1}" rx="6"/>
<text x="${MARGIN}" y="34" font-size="17" font-weight="600">${heading}</text>
<text class="muted" x="${MARGIN}" y="56">Longer is better. Both ran in turn on the same machine.</text>
${parts.join('\n')}
<text class="muted" x="${peerX}" y="${y + ROW_HEIGHT + 2}" text-anchor="middle">the peer: 1×</text>
</svg>
`;
}

if (process.argv[1] === fileURLToPath(import.meta.url))
  try {
    writeFileSync(join(root, PLOT), drawPlot(readFileSync(join(root, SOURCE), 'utf8')));
  } catch (error) {
    process.stderr.write(`plot: ${/** @type {Error} */ (error).message}\n`);
    process.exitCode = 1;
  }
