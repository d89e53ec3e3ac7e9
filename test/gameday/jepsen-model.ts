/**
 * Jepsen's published definitions of `set-full` and `nemesis-intervals`, applied naively to an exported history.
 * This file shares no code with the product, and knows only the order of the exported entries.
 * See https://jepsen-io.github.io/jepsen/jepsen.checker.html#var-set-full.
 */

interface Entry {
  readonly index: number;
  readonly timeMs: number;
  readonly process: string;
  readonly type: string;
  readonly f: string;
  readonly value: string;
}

const ENTRY =
  /^\{:index (\d+), :time (-?\d+), :process (\S+), :type :(\w+), :f :(\w+), :value (\[.*\]|"[^"]*"|\w+)/;

const parse = (lines: Iterable<string>): Entry[] =>
  Array.from(lines, (line) => {
    const [, index, time, process, type, f, value] = ENTRY.exec(line)!;
    const numbers = { index: Number(index), timeMs: Number(time) / 1e6 };
    return { ...numbers, process: process!, type: type!, f: f!, value: value! };
  });

export function checkSetFull(lines: Iterable<string>) {
  const entries = parse(lines);
  const completed = entries
    .filter(({ type }) => type === 'invoke')
    .map((call) => ({
      call,
      end: entries.find(({ process, index }) => process === call.process && index > call.index)!,
    }));
  const reads = completed
    .filter(({ end }) => end.f === 'read' && end.type === 'ok')
    .map((read) => ({ ...read, values: (read.end.value.match(/\d+/g) ?? []).map(Number) }));
  const result = { lost: [] as number[], stale: [] as number[], duplicated: [] as number[] };
  let stableLatencyMs = 0;
  for (const add of completed.filter(({ call }) => call.f === 'add')) {
    const element = Number(add.call.value);
    const present = reads.filter(({ values }) => values.includes(element));
    if (present.some(({ values }) => values.indexOf(element) !== values.lastIndexOf(element)))
      result.duplicated.push(element);
    // An element is known from the completion of its add or of its first read, whichever is earlier.
    const [known] = [...(add.end.type === 'ok' ? [add] : []), ...present]
      .map(({ end }) => end)
      .sort((a, b) => a.index - b.index);
    const lastMiss = reads.findLast((read) => !present.includes(read));
    if (known === undefined || lastMiss === undefined || lastMiss.call.index < known.index)
      continue;
    // It is stable if from some time on every read that begins observes it, and otherwise lost.
    if (lastMiss === reads.at(-1)) result.lost.push(element);
    else {
      result.stale.push(element);
      stableLatencyMs = Math.max(stableLatencyMs, lastMiss.call.timeMs - known.timeMs);
    }
  }
  return { ...result, stableLatencyMs };
}

/** The nemesis's entries count only in pairs with the same `f`, and a stop ends everything that has started. */
export function findNemesisIntervals(lines: Iterable<string>) {
  const entries = parse(lines).filter(({ process }) => process === ':nemesis');
  const actions = entries.filter(({ f }, i) => i % 2 === 0 && entries[i + 1]?.f === f);
  return actions
    .filter(({ f }) => f === 'start')
    .map(({ index, timeMs, value }) => ({
      text: JSON.parse(value) as string,
      fromMs: timeMs,
      toMs: actions.find((one) => one.f === 'stop' && one.index > index)?.timeMs ?? Infinity,
    }));
}
