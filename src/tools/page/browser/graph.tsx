// biome-ignore-all lint/suspicious/noArrayIndexKey: boxes and arrows are identified by their position
import { Graph as Layout, layout } from '@dagrejs/dagre';
import { useMemo } from 'preact/hooks';
import { printable } from '../../../base/printable.js';
import type { Graph } from '../core/page.js';

interface Point {
  readonly x: number;
  readonly y: number;
}

/** The width of an average character of a label. */
const CHAR_PX = 7.5;
const BOX_PX = { height: 32, padding: 24 };
const LABEL_PX = 16;
const NAME_CHARS_MAX = 32;
const VERDICTS = { allowed: 'allowed', audited: 'would be denied', denied: 'denied' } as const;
const MODES = {
  enforce: 'enforces rules',
  audit: 'audits rules',
  open: 'open to all',
  other: 'no service',
} as const;

function shorten(text: string): string {
  const name = printable(text);
  const half = NAME_CHARS_MAX / 2;
  return name.length > NAME_CHARS_MAX ? `${name.slice(0, half)}…${name.slice(1 - half)}` : name;
}

/** A denied arrow has a sign too, so that its meaning does not depend on colour. */
const labelOf = ({ verdict, label }: Graph['edges'][number]) =>
  `${verdict === 'denied' ? '✕ ' : ''}${printable(label)}`;

/** Puts clients to the left of their servers. An arrow from a box to itself is a second line of text in it. */
function layOut({ nodes, edges }: Pick<Graph, 'nodes' | 'edges'>) {
  const graph = new Layout({ multigraph: true });
  graph.setGraph({ rankdir: 'LR', nodesep: 22, edgesep: 14, ranksep: 56, marginx: 4, marginy: 8 });
  const loops = nodes.map((_, i) => edges.filter(({ from, to }) => from === i && to === i));
  for (const [i, { name }] of nodes.entries()) {
    const chars = Math.max(
      shorten(name).length,
      ...loops[i]!.map((edge) => labelOf(edge).length + 2),
    );
    graph.setNode(String(i), {
      width: chars * CHAR_PX + BOX_PX.padding,
      height: BOX_PX.height + loops[i]!.length * LABEL_PX,
    });
  }
  const arrows = edges.filter(({ from, to }) => from !== to);
  for (const edge of arrows) {
    const size = { width: labelOf(edge).length * CHAR_PX, height: LABEL_PX, labelpos: 'c' };
    graph.setEdge(String(edge.from), String(edge.to), size, edge.verdict);
  }
  layout(graph);
  return {
    size: graph.graph() as { width: number; height: number },
    boxes: nodes.map((node, i) => ({
      ...node,
      ...(graph.node(String(i)) as Point & { width: number; height: number }),
      loops: loops[i]!,
    })),
    arrows: arrows.map((edge) => ({
      ...edge,
      ...(graph.edge(String(edge.from), String(edge.to), edge.verdict) as Point & {
        points: Point[];
      }),
    })),
  };
}

/** Rounds the corners of a line, and keeps its ends. */
function pathOf([first, ...rest]: readonly Point[]): string {
  const curves = rest.map(({ x, y }, i) => {
    const next = rest[i + 1];
    return next ? `Q${x} ${y} ${(x + next.x) / 2} ${(y + next.y) / 2}` : `L${x} ${y}`;
  });
  return `M${first?.x} ${first?.y}${curves.join('')}`;
}

function Legend() {
  return (
    <ul class="legend">
      {Object.entries(VERDICTS).map(([verdict, text]) => (
        <li key={verdict}>
          <svg width={30} height={14} aria-hidden="true">
            <path class={`arrow ${verdict}`} d="M1 7H30" />
          </svg>
          {text}
        </li>
      ))}
      {Object.entries(MODES).map(([mode, text]) => (
        <li key={mode}>
          <svg width={22} height={16} aria-hidden="true">
            <rect class={`box ${mode}`} x={2} y={2} width={18} height={12} rx={3} />
          </svg>
          {text}
        </li>
      ))}
    </ul>
  );
}

export function GraphView({ nodes, edges }: Graph) {
  const key = JSON.stringify([nodes, edges]);
  // Each refresh brings new objects, mostly with equal content.
  const { size, boxes, arrows } = useMemo(() => layOut({ nodes, edges }), [key]);
  return (
    <div class="map graph">
      <div>
        <svg
          viewBox={`0 0 ${size.width} ${size.height}`}
          style={{ maxWidth: `${size.width}px`, minWidth: `${0.75 * size.width}px` }}
          aria-label="Graph of services and their flows"
        >
          {Object.keys(VERDICTS).map((verdict) => (
            <marker
              key={verdict}
              id={`head-${verdict}`}
              class={verdict}
              viewBox="0 0 10 10"
              refX={10}
              refY={5}
              markerWidth={10}
              markerHeight={10}
              markerUnits="userSpaceOnUse"
              orient="auto"
            >
              <path d="M0 0 10 5 0 10z" />
            </marker>
          ))}
          {arrows.toReversed().map(({ from, to, verdict, points }, i) => (
            <path
              key={i}
              class={`arrow ${verdict}`}
              d={pathOf(points)}
              marker-end={`url(#head-${verdict})`}
            >
              <title>
                {printable(`${nodes[from]?.name} to ${nodes[to]?.name}: ${VERDICTS[verdict]}`)}
              </title>
            </path>
          ))}
          {arrows.map((arrow, i) => (
            <text key={i} x={arrow.x} y={arrow.y} class={`port ${arrow.verdict}`}>
              {labelOf(arrow)}
            </text>
          ))}
          {boxes.map(({ name, view, mode, x, y, width, height, loops }, i) => {
            const top = y - height / 2;
            const box = (
              <g key={i}>
                <title>{`${printable(name)}: ${MODES[mode]}`}</title>
                <rect
                  class={`box ${mode}`}
                  x={x - width / 2}
                  y={top}
                  width={width}
                  height={height}
                  rx={6}
                />
                <text x={x} y={top + BOX_PX.height / 2}>
                  {shorten(name)}
                </text>
                {loops.map((loop, line) => (
                  <text
                    key={line}
                    x={x}
                    y={top + BOX_PX.height / 2 + (line + 1) * LABEL_PX}
                    class={`port ${loop.verdict}`}
                  >
                    ↻ {labelOf(loop)}
                  </text>
                ))}
              </g>
            );
            return view === undefined ? (
              box
            ) : (
              <a key={i} href={`#${view}`}>
                {box}
              </a>
            );
          })}
        </svg>
      </div>
      <Legend />
    </div>
  );
}
