// biome-ignore-all lint/suspicious/noArrayIndexKey: groups and links are identified by their position
import { printable } from '../../../base/printable.ts';
import { LINK_KINDS, type MapLink, type MapNode, type NodeMap } from '../core/page.ts';
import { useWidth } from './width.ts';

type Group = NodeMap['groups'][number];
interface Circle {
  readonly x: number;
  readonly y: number;
  readonly radius: number;
}

const NODE_RADIUS_PX = 10;
const LINE_PX = 16;
/** The width of an average character of a label. */
const CHAR_PX = 8;
const NAME_CHARS_MAX = 18;
/** A wider ring would be too flat to tell its lines apart. */
const RING_PX_MAX = 720;
/** A label takes the first of these places along its line that is free. */
const LABEL_PLACES = [0.5, 0.33, 0.67, 0.25, 0.75];
const GOLDEN_ANGLE = Math.PI * (3 - Math.sqrt(5));

const LEGEND_NODES: readonly (Pick<MapNode, 'isManager' | 'state'> & { text: string })[] = [
  { text: 'manager', isManager: true, state: 'well' },
  { text: 'worker', isManager: false, state: 'well' },
  { text: 'has a problem', isManager: false, state: 'troubled' },
  { text: 'down', isManager: false, state: 'down' },
];

function nameOf({ count, nodes }: Group, charsMax = Number.POSITIVE_INFINITY): string {
  const half = Math.floor(charsMax / 2);
  const [first, second] = nodes.slice(0, 2).map((node) => {
    const name = printable(node.name);
    // Host names often differ only at their start or only at their end.
    return name.length > charsMax ? `${name.slice(0, half)}…${name.slice(1 - half)}` : name;
  });
  if (count === 1) return first!;
  const both = `${first}, ${second}`;
  return count === 2 && both.length <= charsMax ? both : `${first} +${count - 1}`;
}

/** Puts the groups on an ellipse. The area of a group's circle grows with its nodes. */
function layOut(groups: readonly Group[], width: number) {
  const radiusMax =
    groups.length > 2 ? Math.min(width / 7, 70) : Math.min(width / (groups.length * 3.2), 95);
  const radii = groups.map(({ nodes: { length } }) =>
    length === 1 ? NODE_RADIUS_PX : Math.min(8 + 9 * Math.sqrt(length), radiusMax),
  );
  const largest = Math.max(...radii);
  const across = Math.min(width, RING_PX_MAX) / 2 - Math.max(largest + 4, width / 9);
  const down = groups.length <= 2 ? 0 : Math.min(40 + 12 * groups.length + largest / 2, 170);
  const start = groups.length === 2 ? Math.PI : -Math.PI / 2;
  const angles = groups.map((_, i) => start + (2 * Math.PI * i) / groups.length);
  const ys = angles.map((angle) => down * Math.sin(angle));
  const reach = (sign: number) =>
    Math.max(
      ...ys.map((y, i) => sign * y + radii[i]! + (groups[i]!.count > 1 ? 2.4 : 1.4) * LINE_PX),
    );
  const top = down === 0 ? largest + 4 : reach(-1);
  const circles = angles.map((angle, i) => ({
    x: width / 2 + (groups.length === 1 ? 0 : across * Math.cos(angle)),
    y: top + ys[i]!,
    radius: radii[i]!,
    /** Names stand outside the ring: -1 is above the circle. */
    side: ys[i]! < -1 ? -1 : 1,
  }));
  return { circles, height: top + reach(1) };
}

/** Gives each label a place where it covers no other label and no circle. Those that find none are left out. */
function placeLabels(links: readonly MapLink[], circles: readonly Circle[]) {
  const taken = circles.map(({ x, y, radius }) => ({ x, y, dx: radius, dy: radius }));
  // Opposite circles have lines that cross in the middle, where a label could belong to any of them.
  const isDiameter = (from: number, to: number) =>
    circles.length > 2 && 2 * (to - from) === circles.length;
  return links.toReversed().flatMap(({ from, to, kind, label }) => {
    if (kind === 'direct') return [];
    const [a, b] = [circles[from]!, circles[to]!];
    const length = Math.hypot(b.x - a.x, b.y - a.y);
    const box = LABEL_PLACES.slice(isDiameter(from, to) ? 1 : 0)
      .map((place) => {
        const share = (a.radius + place * (length - a.radius - b.radius)) / length;
        const [x, y] = [a.x + share * (b.x - a.x), a.y + share * (b.y - a.y)];
        return { x, y, dx: (label.length * CHAR_PX) / 2, dy: LINE_PX / 2 };
      })
      .find(({ x, y, dx, dy }) =>
        taken.every(
          (one) => Math.abs(one.x - x) > one.dx + dx || Math.abs(one.y - y) > one.dy + dy,
        ),
      );
    if (box === undefined) return [];
    taken.push(box);
    return { ...box, kind, label };
  });
}

/** The shape tells the role and the sign tells the state, so that neither depends on colour. */
function Mark({ node, at }: { node: Pick<MapNode, 'isManager' | 'state'>; at: Circle }) {
  return (
    <g class={`mark ${node.state}`} transform={`translate(${at.x} ${at.y}) scale(${at.radius})`}>
      {node.isManager ? <rect x={-0.9} y={-0.9} width={1.8} height={1.8} /> : <circle r={1} />}
      {node.state === 'down' && <path d="M-.5-.5.5.5M-.5.5.5-.5" />}
      {node.state === 'troubled' && <path d="M0-.6V.15M0 .35V.6" />}
    </g>
  );
}

function SmallMark({ node }: { node: Pick<MapNode, 'isManager' | 'state'> }) {
  return (
    <svg width={14} height={14} aria-hidden="true">
      <Mark node={node} at={{ x: 7, y: 7, radius: 6 }} />
    </svg>
  );
}

/** Fills a circle evenly, as a sunflower does with its seeds. */
function seedOf({ x, y, radius }: Circle, index: number, count: number): Circle {
  if (count === 1) return { x, y, radius };
  const size = Math.min((0.62 * radius) / Math.sqrt(count + 3), 6);
  const distance = (radius - size - 4) * Math.sqrt((index + 0.5) / count);
  const angle = index * GOLDEN_ANGLE;
  return { x: x + distance * Math.cos(angle), y: y + distance * Math.sin(angle), radius: size };
}

function GroupView(props: {
  group: Group;
  circle: Circle & { side: number };
  inner: MapLink | undefined;
  charsMax: number;
}) {
  const { group, circle, inner, charsMax } = props;
  const { x, y, radius, side } = circle;
  const name = <tspan>{nameOf(group, charsMax)}</tspan>;
  const top = side > 0 ? y + radius + 0.8 * LINE_PX : y - radius - (inner ? 1.8 : 0.8) * LINE_PX;
  return (
    <g>
      {group.count > 1 && (
        <circle class={`group ${inner?.kind ?? 'unknown'}`} cx={x} cy={y} r={radius} />
      )}
      {group.nodes.map((node, i) => (
        <a key={i} href={`#${node.view}`} tabIndex={group.count > 1 ? -1 : 0}>
          <title>{printable(node.name)}</title>
          <Mark node={node} at={seedOf(circle, i, group.nodes.length)} />
        </a>
      ))}
      <text x={x} y={top}>
        {group.count > 1 ? (
          name
        ) : (
          <a href={`#${group.nodes[0]?.view}`} tabIndex={-1}>
            {name}
          </a>
        )}
      </text>
      {inner && (
        <text
          x={x}
          y={top + LINE_PX}
          class={inner.kind === 'direct' ? 'label muted' : `label ${inner.kind}`}
        >
          {printable(inner.label)}
        </text>
      )}
    </g>
  );
}

function Legend() {
  return (
    <ul class="legend">
      {LINK_KINDS.map((kind) => (
        <li key={kind}>
          <svg width={30} height={14} aria-hidden="true">
            <line class={kind} x1={1} y1={7} x2={30} y2={7} />
          </svg>
          {kind}
        </li>
      ))}
      {LEGEND_NODES.map((node) => (
        <li key={node.text}>
          <SmallMark node={node} />
          {node.text}
        </li>
      ))}
    </ul>
  );
}

function Members({ group }: { group: Group }) {
  const unlisted = group.count - group.nodes.length;
  return (
    <details>
      <summary>
        {nameOf(group)} <span class="muted">({group.count} nodes)</span>
      </summary>
      <ul>
        {group.nodes.map((node, i) => (
          <li key={i}>
            <SmallMark node={node} />
            <a href={`#${node.view}`}>{printable(node.name)}</a>
          </li>
        ))}
        {unlisted > 0 && <li>and {unlisted} more</li>}
      </ul>
    </details>
  );
}

export function MapView({ groups, links }: NodeMap) {
  const { box, width } = useWidth(RING_PX_MAX);
  const { circles, height } = layOut(groups, width);
  const charsMax = Math.min(Math.floor(width / 4 / CHAR_PX), NAME_CHARS_MAX);
  // Worse lines are drawn over better ones.
  const lines = LINK_KINDS.flatMap((kind) =>
    links.filter((link) => link.kind === kind && link.from !== link.to),
  );
  return (
    <div ref={box} class="map">
      <svg width="100%" height={height} aria-label="Map of nodes and paths">
        {lines.map(({ from, to, kind, label }, i) => {
          const [a, b] = [circles[from]!, circles[to]!];
          return (
            <line key={i} class={kind} x1={a.x} y1={a.y} x2={b.x} y2={b.y}>
              <title>{`${nameOf(groups[from]!)} – ${nameOf(groups[to]!)}: ${printable(label)}`}</title>
            </line>
          );
        })}
        {groups.map((group, i) => (
          <GroupView
            key={i}
            group={group}
            circle={circles[i]!}
            inner={links.find(({ from, to }) => from === i && to === i)}
            charsMax={charsMax}
          />
        ))}
        {placeLabels(lines, circles).map(({ x, y, dx, dy, kind, label }, i) => (
          <g key={i}>
            <rect class="backdrop" x={x - dx} y={y - dy} width={2 * dx} height={2 * dy} />
            <text x={x} y={y} class={`label ${kind}`}>
              {printable(label)}
            </text>
          </g>
        ))}
      </svg>
      <Legend />
      {groups.map((group, i) => group.count > 1 && <Members key={i} group={group} />)}
    </div>
  );
}
