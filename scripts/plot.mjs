// `npm run plot` draws the README's plot from the tables of docs/benchmarks.md.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));
export const SOURCE = 'docs/benchmarks.md';
export const PLOT = 'docs/headline.svg';

/**
 * Returns the first number of a cell. Section, row and column are the first whose titles begin with the given text.
 *
 * @typedef {(section: string, row: string, column: string) => number} ReadFigure
 */

/** Each bar is a ratio to the peer in which more is better. @param {ReadFigure} read */
function groupsOf(read) {
  const overlay = (/** @type {string} */ row) => read('Overlay', row, 'kernel');
  const encrypted = (/** @type {string} */ row) => read('Encrypted networks', row, 'TCP');
  const port = (/** @type {string} */ column) =>
    read('Published ports', 'ratio to DNAT into vxlan', column);
  const writes = (/** @type {string} */ clients) => read('Control plane', clients, 'ratio');
  return {
    "Overlay, against the kernel's vxlan": {
      'TCP, one stream': overlay('TCP, one stream'),
      'Packets of 64 bytes': overlay('64-byte UDP, packets'),
      'Median round trip, inverted': 1 / overlay('latency p50'),
    },
    'Encrypted overlay, TCP': {
      'Against wireguard-go': encrypted('Shoal') / encrypted('wireguard-go'),
      'Against vxlan without encryption': encrypted('Shoal') / encrypted("the kernel's vxlan"),
    },
    "Published port, against DNAT into the kernel's vxlan": {
      'New connections': port('new connections'),
      'Keep-alive requests': port('keep-alive requests'),
      'TCP, one stream': port('bulk'),
    },
    'Control plane, against etcd': {
      'Writes of one client': writes('1'),
      'Writes of 64 clients': writes('64'),
    },
  };
}

/** @param {string} markdown @returns {ReadFigure} */
function figureReader(markdown) {
  const sections = markdown.replace(/[`*]/g, '').split(/^#+ /m);
  // The row "1" must not match "16".
  const isTitled = (/** @type {string} */ title, text = '') =>
    text.toLowerCase().startsWith(title.toLowerCase()) && !/\d/.test(text.charAt(title.length));
  return (section, row, column) => {
    const lines = sections.find((text) => isTitled(section, text))?.match(/^\|.*/gm) ?? [];
    const [header = [], ...rows] = lines.map((line) =>
      line
        .split('|')
        .slice(1)
        .map((cell) => cell.trim()),
    );
    const cells = rows.find(([title]) => isTitled(row, title));
    const cell = cells?.[header.findIndex((title) => isTitled(column, title))] ?? '';
    const figure = Number.parseFloat(cell.replace(/,(?=\d{3})/g, ''));
    if (figure > 0) return figure;
    throw new Error(
      `${SOURCE} has no figure in section '${section}', row '${row}', column '${column}': restore it, or change scripts/plot.mjs`,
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
  const groups = Object.entries(groupsOf(figureReader(markdown)));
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
