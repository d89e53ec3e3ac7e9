import t from 'tap';
import { SingleFlight } from '../../../src/base/io/single-flight.ts';

t.test('concurrent callers share a run, and later ones start another', async (t) => {
  const flight = new SingleFlight<number>();
  let runs = 0;
  const count = async () => ++runs;
  const first = flight.run(count);
  t.equal(flight.current, first);
  t.strictSame(await Promise.all([first, flight.run(count)]), [1, 1]);
  t.equal(flight.current, undefined);
  t.equal(await flight.run(count), 2);
});

t.test('an error reaches all callers of its run, and no later one', async (t) => {
  const flight = new SingleFlight<string>();
  const calls = [flight.run(() => Promise.reject(new Error('down'))), flight.run(async () => 'up')];
  await Promise.all(calls.map((call) => t.rejects(call, /down/)));
  t.equal(await flight.run(async () => 'up'), 'up');
});
