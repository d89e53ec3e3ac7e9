/** Formats a recording as a Jepsen history: one EDN map for the start of each operation, and one for its end. */
import { setOrDelete } from '../../base/collections.ts';
import type { History } from '../../lab/core/history.ts';
import type { FaultRecord, Recording } from './recording.ts';

const END_TYPES = { ok: 'ok', failed: 'fail', unknown: 'info' } as const;

/** Yields lines, because every read lists all of its values, and together they may not fit a string. */
export function* formatJepsenHistory({ history, faults }: Recording): Generator<string> {
  const clients = new Clients();
  const events = [
    ...history.flatMap((operation) => [
      { atMs: operation.startMs, format: () => clients.start(operation) },
      { atMs: operation.endMs, format: () => clients.end(operation) },
    ]),
    // Jepsen expects an invocation and a completion of the nemesis too, both of the type `info`.
    ...listNemesisActions(faults).flatMap(({ atMs, f, text }) => {
      const format = () =>
        `:process :nemesis, :type :info, :f :${f}, :value ${JSON.stringify(text)}`;
      return [
        { atMs, format },
        { atMs, format },
      ];
    }),
  ].sort((a, b) => a.atMs - b.atMs);
  for (const [index, { atMs, format }] of events.entries())
    yield `{:index ${index}, :time ${Math.round(atMs * 1e6)}, ${format()}}\n`;
}

/** For Jepsen, a `stop` ends every fault that has started. Those that continue must therefore start again. */
function listNemesisActions(faults: readonly FaultRecord[]) {
  const action = (f: 'start' | 'stop', atMs: number, { fault }: FaultRecord) => ({
    atMs,
    f,
    text: fault.text,
  });
  const times = new Set(faults.flatMap(({ fromMs, toMs }) => [fromMs, toMs]));
  return [...times].flatMap((atMs) => {
    const ending = faults.filter(({ toMs }) => toMs === atMs);
    const starting = faults.filter(
      ({ fromMs, toMs }) => atMs < toMs && (ending.length > 0 ? fromMs <= atMs : fromMs === atMs),
    );
    return [
      ...ending.filter(({ fromMs }) => fromMs === atMs).map((one) => action('start', atMs, one)),
      ...ending.map((one) => action('stop', atMs, one)),
      ...starting.map((one) => action('start', atMs, one)),
    ];
  });
}

/** A Jepsen process runs one operation at a time, and none after one whose outcome is unknown. */
class Clients {
  readonly #running = new Map<History[number], number>();
  /** Processes, by place. */
  readonly #idle = new Map<string, number[]>();
  readonly #stored = new Map<string, Map<number, number>>();
  #count = 0;

  start(operation: History[number]): string {
    this.#running.set(operation, this.#idle.get(operation.place)?.pop() ?? this.#count++);
    return this.#format(operation, 'invoke');
  }

  end(operation: History[number]): string {
    const { place, outcome } = operation;
    if (outcome !== 'unknown')
      this.#idle.getOrInsertComputed(place, () => []).push(Number(this.#running.get(operation)));
    if (operation.kind === 'write' || outcome !== 'ok')
      return this.#format(operation, END_TYPES[outcome]);
    const stored = this.#stored.getOrInsertComputed(place, () => new Map<number, number>());
    for (const [value, copies] of operation.changes)
      setOrDelete(stored, value, copies || undefined);
    const values = Array.from(stored, ([value, copies]) => `${value} `.repeat(copies));
    return this.#format(operation, 'ok', `[${values.join('').trimEnd()}]`);
  }

  #format(operation: History[number], type: string, values = 'nil'): string {
    const [f, value] = operation.kind === 'write' ? ['add', operation.value] : ['read', values];
    return `:process ${this.#running.get(operation)}, :type :${type}, :f :${f}, :value ${value}, :place ${JSON.stringify(operation.place)}`;
  }
}
