import t from 'tap';
import { LogRepeats } from '../../../src/agent/host/log-repeats.ts';

/** Logs once a second for an hour, and returns what was written. */
function logForAnHour(level: string, fieldsAt: (second: number) => object) {
  const repeats = new LogRepeats();
  return Array.from({ length: 3600 }, (_, second) => {
    const time = new Date(second * 1000).toISOString();
    const line = JSON.stringify({ level, time, ...fieldsAt(second), msg: 'failed' });
    return repeats.filter(`${line}\n`, second * 1000);
  }).flatMap((line) => (line === undefined ? [] : [JSON.parse(line)]));
}

t.test('a repeated warning is written every ten minutes, with its count', async (t) => {
  const lines = logForAnHour('warn', () => ({}));
  t.strictSame(
    lines.map(({ repeats = 0 }) => repeats),
    [...Array(20).fill(0), ...Array(5).fill(599)],
  );
  t.equal(logForAnHour('error', (second) => ({ remote: second % 3 })).length, 75, 'alternating');
});

t.test('other lines are all written', async (t) => {
  t.equal(logForAnHour('warn', (task) => ({ task })).length, 3600);
  t.equal(logForAnHour('info', () => ({})).length, 3600);
});
