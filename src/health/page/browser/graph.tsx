// biome-ignore-all lint/suspicious/noArrayIndexKey: boxes and arrows are identified by their position
import { useMemo } from 'preact/hooks';
import { printable } from '../../../base/printable.ts';
import type { Graph } from '../core/page.ts';
import { type Drawing, layOutGraph } from './graph-layout.ts';
import { useWidth } from './width.ts';

const VERDICTS = { allowed: 'allowed', audited: 'would be denied', denied: 'denied' } as const;
const MODES = {
  enforce: 'enforces rules',
  audit: 'audits rules',
  open: 'open to all',
  other: 'no service',
} as const;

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

function DrawingView({ drawing, nodes }: { drawing: Drawing; nodes: Graph['nodes'] }) {
  const { width, height, boxes, arrows, trunk } = drawing;
  return (
    <svg
      class={trunk ? undefined : 'layers'}
      viewBox={`0 0 ${width} ${height}`}
      width={width}
      aria-label="Graph of services and their flows"
    >
      {trunk && <path class="arrow allowed" d={trunk} />}
      {arrows.toReversed().map(({ from, to, verdict, path, text, x, y }, i) => (
        <g key={i} class="flow">
          <title>
            {printable(`${nodes[from]?.name} to ${nodes[to]?.name}: ${VERDICTS[verdict]}`)}
          </title>
          <path class={`arrow ${verdict}`} d={path} marker-end={`url(#head-${verdict})`} />
          <text x={x} y={y} class={`port ${verdict}`}>
            {text}
          </text>
        </g>
      ))}
      {boxes.map(({ name, text, view, mode, isChosen, x, y, width, height }, i) => (
        <a key={i} {...(view ? { href: `#${view}` } : {})}>
          <title>{`${printable(name)}: ${MODES[mode]}`}</title>
          <rect
            class={`box ${mode}${isChosen ? ' chosen' : ''}`}
            {...{ x: x - width / 2, y: y - height / 2, width, height, rx: 6 }}
          />
          <text x={x} y={y} class="name">
            {text}
          </text>
        </a>
      ))}
    </svg>
  );
}

export function GraphView({ nodes, edges, choices }: Graph) {
  const { box, width } = useWidth(0);
  // Each refresh brings new objects, mostly with equal content.
  const key = JSON.stringify([nodes, edges, width]);
  const drawings = useMemo(() => layOutGraph({ nodes, edges }, width), [key]);
  return (
    <div ref={box} class="map graph">
      {choices && (
        <select
          aria-label="Stack or service"
          value={choices.find(({ isChosen }) => isChosen)?.view ?? ''}
          onChange={(event) => location.assign(`#${event.currentTarget.value}`)}
        >
          {choices.map(({ text, view }) => (
            <option key={view} value={view}>
              {printable(text)}
            </option>
          ))}
        </select>
      )}
      <svg height={0} aria-hidden="true">
        {Object.keys(VERDICTS).map((verdict) => (
          <marker
            key={verdict}
            id={`head-${verdict}`}
            class={verdict}
            viewBox="0 0 10 10"
            refX={10}
            refY={5}
            markerWidth={9}
            markerHeight={9}
            markerUnits="userSpaceOnUse"
            orient="auto"
          >
            <path d="M0 0 10 5 0 10z" />
          </marker>
        ))}
      </svg>
      <div>
        {drawings.map((drawing, i) => (
          <DrawingView key={i} drawing={drawing} nodes={nodes} />
        ))}
      </div>
      <Legend />
    </div>
  );
}
