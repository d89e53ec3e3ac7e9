/** Places the boxes, arrows and labels of a graph. No line crosses a box or the label of another arrow. */
import { Graph as Layout, layout } from '@dagrejs/dagre';
import { printable } from '../../../base/printable.ts';
import type { Graph } from '../core/page.ts';

type Arrows = Pick<Graph, 'nodes' | 'edges'>;
type Edge = Graph['edges'][number];

interface Point {
  readonly x: number;
  readonly y: number;
}

/** The point is the centre. */
interface Area extends Point {
  readonly width: number;
  readonly height: number;
}

export interface Drawing {
  readonly width: number;
  readonly height: number;
  readonly boxes: readonly (Area & Graph['nodes'][number] & { readonly text: string })[];
  /** The point is the centre of the label, which lies on the path. */
  readonly arrows: readonly (Point & Edge & { readonly path: string; readonly text: string })[];
  /** The path from which the arrows of a fan branch off. */
  readonly trunk?: string;
}

/** The width of a character in the graph's fixed font of 12 px. */
const CHAR_PX = 7.25;
const BOX_PX = { height: 26, padding: 16 };
const LABEL_HEIGHT_PX = 14;
/** A graph with more arrows, or with more of them beyond those of a tree, has too many crossings to follow one. */
const LAYERS = { arrowsMax: 20, extraArrowsMax: 5, nameCharsMax: 32, gapsPx: [130, 72] };
/** `stubPx` is the line on each side of a label. */
const FAN = { rowsMax: 12, rowPx: 32, trunkPx: 10, stubPx: 19, widthPxMax: 380 };

function sizeBox(node: Graph['nodes'][number], charsMax: number) {
  const name = printable(node.name);
  const half = Math.floor(charsMax / 2);
  // The names of one stack differ at their end, and those of two stacks at their start.
  const text = name.length > charsMax ? `${name.slice(0, half - 1)}…${name.slice(-half)}` : name;
  return { ...node, text, width: text.length * CHAR_PX + BOX_PX.padding, height: BOX_PX.height };
}

/** A denied arrow has a sign too, so that its meaning does not depend on colour. */
const labelOf = ({ verdict, label }: Edge) =>
  `${verdict === 'denied' ? '×' : ''}${printable(label)}`;

/** Puts clients to the left of their servers. An arrow is level within each layer, and bends only between two. */
function layOutLayers({ nodes, edges }: Arrows, ranksep: number): Drawing {
  const graph = new Layout({ multigraph: true });
  graph.setGraph({ rankdir: 'LR', nodesep: 18, edgesep: 14, ranksep, marginx: 4, marginy: 4 });
  for (const [i, node] of nodes.entries())
    if (edges.some(({ from, to }) => from === i || to === i))
      graph.setNode(String(i), sizeBox(node, LAYERS.nameCharsMax));
  for (const [i, edge] of edges.entries()) {
    const size = { width: labelOf(edge).length * CHAR_PX, height: LABEL_HEIGHT_PX, labelpos: 'c' };
    graph.setEdge(String(edge.from), String(edge.to), size, String(i));
  }
  layout(graph);
  const boxOf = (i: number | string) => graph.node(String(i)) as Drawing['boxes'][number];
  const boxes = graph.nodes().map(boxOf);
  const lines = edges.map(
    ({ from, to }, i) => graph.edge(`${from}`, `${to}`, `${i}`) as Area & { points: Point[] },
  );
  const halfLayer = (x: number) =>
    Math.max(...[...boxes, ...lines].map((one) => (Math.abs(one.x - x) < 1 ? one.width / 2 : 0)));
  const arrows = edges.map((edge, i) => {
    const { x, y, points } = lines[i]!;
    const [from, to] = [boxOf(edge.from), boxOf(edge.to)];
    const way = Math.sign(to.x - from.x);
    // Arrows from above end near the top of the box, so that their heads do not cover each other.
    const port = (box: Area, next: Point) => ({
      x: box.x,
      y: box.y + 8 * Math.tanh((next.y - box.y) / 60),
    });
    const stops = [port(from, points[1]!), ...points.slice(1, -1), port(to, points.at(-2)!)];
    const bends = stops.slice(1).map((next, at) => {
      const last = stops[at]!;
      const start = last.x + way * halfLayer(last.x);
      const end = next.x - way * (halfLayer(next.x) + 8);
      const middle = (start + end) / 2;
      return `H${start}C${middle} ${last.y} ${middle} ${next.y} ${end} ${next.y}`;
    });
    const path = `M${from.x + (way * from.width) / 2} ${stops[0]!.y}${bends.join('')}H${to.x - (way * to.width) / 2}`;
    return { ...edge, x, y, path, text: labelOf(edge) };
  });
  const { width = 0, height = 0 } = graph.graph();
  return { width, height, boxes, arrows };
}

/** Draws one box, and below it a row for each of its arrows: the label, and the box at the other end. */
function layOutFan(hub: number, { nodes, edges }: Arrows, widthPx: number): Drawing {
  const place = (node: number, left: number, row: number) => {
    const charsMax = Math.floor((widthPx - left - BOX_PX.padding - 2) / CHAR_PX);
    const box = sizeBox(nodes[node]!, Math.max(charsMax, 8));
    return { ...box, x: left + box.width / 2, y: (row + 0.5) * FAN.rowPx };
  };
  const labelPx = Math.max(...edges.map((edge) => labelOf(edge).length)) * CHAR_PX;
  const left = FAN.trunkPx + labelPx + 2 * FAN.stubPx;
  const ends = edges.map(({ from, to }, i) => place(from === hub ? to : from, left, i + 1));
  const arrows = edges.map((edge, i) => {
    const { y } = ends[i]!;
    const [start, end] = edge.from === hub ? [FAN.trunkPx, left] : [left, FAN.trunkPx];
    const path = `M${start} ${y}H${end}`;
    return { ...edge, x: (start + end) / 2, y, path, text: labelOf(edge) };
  });
  const boxes = [place(hub, 2, 0), ...ends];
  return {
    width: Math.max(widthPx, ...boxes.map(({ x, width }) => x + width / 2 + 2)),
    height: boxes.length * FAN.rowPx,
    boxes,
    arrows,
    trunk: `M${FAN.trunkPx} ${(FAN.rowPx + BOX_PX.height) / 2}V${ends.at(-1)?.y}`,
  };
}

/** The box with the most arrows that are left gets the next fan, so that there are few fans. */
function layOutFans({ nodes, edges }: Arrows, widthPx: number): Drawing[] {
  const fans: Drawing[] = [];
  for (let left = edges; left.length > 0;) {
    const own = nodes.map((_, i) => left.filter(({ from, to }) => from === i || to === i));
    const weights = own.map(({ length }, i) => length && length + (nodes[i]?.isChosen ? 0.5 : 0));
    const hub = weights.indexOf(Math.max(...weights));
    const rows = own[hub]!;
    for (let at = 0; at < rows.length; at += FAN.rowsMax)
      fans.push(layOutFan(hub, { nodes, edges: rows.slice(at, at + FAN.rowsMax) }, widthPx));
    left = left.filter((edge) => !rows.includes(edge));
  }
  return fans;
}

/** Returns layers if the graph is small and fits the width, and otherwise fans, which fit a phone. */
export function layOutGraph({ nodes, edges }: Arrows, widthPx: number): Drawing[] {
  const fans = (some: readonly Edge[]) =>
    layOutFans({ nodes, edges: some }, Math.min(widthPx, FAN.widthPxMax));
  // Layers have no place for an arrow from a box to itself.
  const between = edges.filter(({ from, to }) => from !== to);
  const arrowsMax = Math.min(LAYERS.arrowsMax, nodes.length - 1 + LAYERS.extraArrowsMax);
  if (between.length === 0 || between.length > arrowsMax) return fans(edges);
  const layers = LAYERS.gapsPx
    .map((gapPx) => layOutLayers({ nodes, edges: between }, gapPx))
    .find(({ width }) => width <= widthPx);
  return layers ? [layers, ...fans(edges.filter(({ from, to }) => from === to))] : fans(edges);
}
