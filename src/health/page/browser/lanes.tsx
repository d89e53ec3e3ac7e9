// biome-ignore-all lint/suspicious/noArrayIndexKey: lanes and spans are identified by their position
import { printable } from '../../../base/printable.ts';
import { placeBandLabels } from '../core/band-labels.ts';
import { LANE_STATES, sampleLane, ticksOf } from '../core/lanes.ts';
import { formatNumber, type LaneState, type Lanes, type Span, textOf } from '../core/page.ts';
import { useWidth } from './width.ts';

/** Below this width, a lane's name and result stand above it instead of beside it. */
const NARROW_PX = 640;
const CHARACTER_PX = 7.5;
const TEXT_PX = 20;
const LANE_PX = 32;
const FINDING_PX = 22;
const COLUMN_PX = 3;
const TICK_PX = 70;
const LABEL_CHARS_MAX = 24;

/** The states differ in height and pattern, so that they can be told apart without colour. */
function Mark({ state, x, y, width }: { state: LaneState; x: number; y: number; width: number }) {
  const bar = (kind: LaneState, top: number, height: number) => (
    <rect class={kind} x={x} y={y + top} width={width} height={height} />
  );
  switch (state) {
    case 'exit':
      return <path class="exit" d={`M${x + width / 2} ${y - 9}l7 9l-7 9l-7 -9z`} />;
    case 'down':
      return <path class="down" d={`M${x} ${y}h${width}`} />;
    case 'failed':
      return bar(state, -2, 4);
    case 'unknown':
      return bar(state, -4, 8);
    case 'mixed':
      return bar(state, 0, 9);
    default:
      return bar(state, -9, 18);
  }
}

/** Joins equal neighbours. Exits come last, because their mark is wider than a column. */
function runsOf(columns: readonly (LaneState | undefined)[]) {
  const runs: { state: LaneState; first: number; count: number }[] = [];
  for (const [i, state] of columns.entries()) {
    const previous = runs.at(-1);
    if (previous && columns[i - 1] === state && state && state !== 'exit') previous.count++;
    else if (state) runs.push({ state, first: i, count: 1 });
  }
  return runs.sort((a, b) => Number(a.state === 'exit') - Number(b.state === 'exit'));
}

/** Keeps the end of a name, which has the replica's number. */
function shorten(text: string): string {
  const safe = printable(text);
  return safe.length > LABEL_CHARS_MAX ? `…${safe.slice(1 - LABEL_CHARS_MAX)}` : safe;
}

const widthOf = (texts: readonly string[]) =>
  12 + CHARACTER_PX * Math.max(0, ...texts.map(({ length }) => length));

export function LanesView({ title, end, lanes, faults, findings, legend }: Lanes) {
  const { box, width } = useWidth(NARROW_PX);
  const isNarrow = width < NARROW_PX;
  const names = [...lanes.map(({ name }) => name), ...findings.map(({ label }) => label)];
  const left = isNarrow ? 0 : widthOf(names.map(shorten));
  const right = isNarrow ? width : width - widthOf(lanes.map(({ result }) => textOf(result)));
  const xOf = (at: number) => left + ((right - left) * Math.min(at, end)) / end;
  const extent = ({ from, to }: Span) => ({
    x: xOf(from),
    width: Math.max(2, xOf(to) - xOf(from)),
  });
  const above = isNarrow ? TEXT_PX : 0;
  const laneY = (i: number) => TEXT_PX + (i + 1) * (LANE_PX + above) - LANE_PX / 2;
  const lanesEnd = TEXT_PX + lanes.length * (LANE_PX + above);
  const findingY = (i: number) => lanesEnd + (i + 1) * (FINDING_PX + above) - FINDING_PX / 2;
  const bottom = lanesEnd + findings.length * (FINDING_PX + above);
  const centresOf = (wanted: readonly string[]) =>
    lanes.flatMap(({ name }, i) => (wanted.includes(name) ? laneY(i) : []));

  const count = Math.max(1, Math.floor((right - left) / COLUMN_PX));
  const columnPx = (right - left) / count;
  const runs = lanes.map((lane) => runsOf(sampleLane(lane, end, count)));
  const used = new Set(runs.flat().map(({ state }) => state));
  const numbers = faults.map(({ label, spans }, i) => ({
    left: xOf(spans[0]?.from ?? 0),
    text:
      faults.length === 1
        ? printable(label.split(/[ ,]/)[0] ?? '')
        : `${faults.length < 4 ? 'fault ' : ''}${i + 1}`,
  }));
  return (
    <div ref={box} class="lanes">
      <svg width={width} height={bottom + TEXT_PX} role="img" aria-label={printable(title)}>
        <pattern id="lost" width="9" height="9" patternUnits="userSpaceOnUse">
          <rect width="9" height="9" />
          <path d="M0 0L9 9M9 0L0 9" />
        </pattern>
        {ticksOf(end, Math.max(2, (right - left) / TICK_PX)).map((tick) => (
          <g key={tick} class="muted">
            <line x1={xOf(tick)} x2={xOf(tick)} y1={TEXT_PX} y2={bottom} />
            <text class="tick" x={xOf(tick)} y={bottom + TEXT_PX / 2}>
              {formatNumber(tick)}s
            </text>
          </g>
        ))}
        {faults.map(({ label, spans, lanes: targets }, i) => (
          <g key={i}>
            <title>{printable(label)}</title>
            {spans.flatMap((span) => [
              <rect
                key={span}
                class="fault"
                {...extent(span)}
                y={TEXT_PX}
                height={bottom - TEXT_PX}
              />,
              ...centresOf(targets).map((y) => (
                <rect
                  key={y}
                  class="fault target"
                  {...extent(span)}
                  y={y - LANE_PX / 2}
                  height={LANE_PX}
                />
              )),
            ])}
          </g>
        ))}
        {placeBandLabels(numbers, (text) => widthOf([text]), width).map(({ left: x, text }) => (
          <text key={text} class="warning" x={x} y={TEXT_PX / 2}>
            {text}
          </text>
        ))}
        {lanes.map(({ name, result }, i) => (
          <g key={i}>
            <text class="name" y={laneY(i) - above * 1.2}>
              {shorten(name)}
            </text>
            {runs[i]?.map(({ state, first, count: length }) => (
              <Mark
                key={first}
                state={state}
                x={left + first * columnPx}
                y={laneY(i)}
                width={length * columnPx}
              />
            ))}
            <text
              class={typeof result === 'string' ? 'muted' : result.tone}
              x={width}
              y={laneY(i) - above * 1.2}
              text-anchor="end"
            >
              {printable(textOf(result))}
            </text>
          </g>
        ))}
        {findings.map(({ label, spans, lanes: about }, i) => (
          <g key={i}>
            <text class="bad" y={findingY(i) - above * 0.8}>
              {shorten(label)}
            </text>
            {spans.flatMap((span) => [
              <rect key={span} class="finding" {...extent(span)} y={findingY(i) - 3} height={6} />,
              ...centresOf(about).map((y) => (
                <rect key={y} class="outline" {...extent(span)} y={y - 13} height={26} />
              )),
            ])}
          </g>
        ))}
      </svg>
      <ul class="legend">
        {LANE_STATES.filter((state) => used.has(state)).map((state) => (
          <li key={state}>
            <svg width="24" height="20" aria-hidden="true">
              <Mark state={state} x={0} y={10} width={24} />
            </svg>
            {printable(legend[state])}
          </li>
        ))}
      </ul>
      <ul>
        {faults.map(({ label }, i) => (
          <li key={i}>
            <svg width="24" height="14" aria-hidden="true">
              <rect class="fault target" width="24" height="14" />
            </svg>
            fault {i + 1}: {printable(label)}
          </li>
        ))}
        {faults.some(({ lanes: targets }) => centresOf(targets).length > 0) && (
          <li class="muted">A fault is shaded more strongly on the replicas that it targets.</li>
        )}
      </ul>
    </div>
  );
}
