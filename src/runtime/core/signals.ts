const RT_MIN = 34;
const SIGNAL_NUMBER_MAX = 64;

/**
 * Number of a signal in a notation of `--stop-signal`: `SIGTERM`, `term`, `15`, `RTMIN+3`.
 *
 * @param signals `constants.signals` of `node:os`.
 */
export function signalOf(text: string, signals: Readonly<Record<string, number>>) {
  if (/^\d+$/.test(text)) {
    const number = Number(text);
    return number >= 1 && number <= SIGNAL_NUMBER_MAX ? number : undefined;
  }
  const name = text.toUpperCase().replace(/^SIG/, '');
  const realTime = /^RT(MIN|MAX)(?:([+-])(\d+))?$/.exec(name);
  if (realTime !== null) {
    const base = realTime[1] === 'MIN' ? RT_MIN : SIGNAL_NUMBER_MAX;
    const number = base + Number(`${realTime[2] ?? '+'}${realTime[3] ?? 0}`);
    return number >= RT_MIN && number <= SIGNAL_NUMBER_MAX ? number : undefined;
  }
  return signals[`SIG${name}`];
}
