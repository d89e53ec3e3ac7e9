import t from 'tap';
import {
  FirewallCheck,
  type Observation,
  type Probe,
} from '../../../src/data-process/routes/core/firewall-check.ts';

type Firewall = (port: number, kind: Observation['kind']) => boolean;
const [OPEN, CLOSED]: [Firewall, Firewall] = [() => true, () => false];

function simulate() {
  const check = new FirewallCheck();
  let [nowMs, probes] = [0, [] as Probe[]];
  const world = {
    probeCount: 0,
    /** Clients connect to `ports` once, and keep sending on the `open` ones. @returns The verdicts, in order. */
    run(seconds: number, passes: Firewall, ports: number[] = [], open: number[] = []): string {
      const see = (port: number, kind: Observation['kind']): Observation => ({
        address: '192.168.1.50',
        protocol: 'tcp',
        port,
        kind,
        isDropped: !passes(port, kind),
      });
      const verdicts: string[] = [];
      for (let at = 0; at < seconds; at += 2, nowMs += 2000) {
        const attempts = [
          ...probes,
          ...(at === 0 ? ports : []).map((port) => ({ port, needsReply: true })),
        ];
        const seen = attempts.flatMap(({ port, needsReply }) => [
          see(port, 'first'),
          ...(needsReply && passes(port, 'first') ? [see(port, 'reply')] : []),
        ]);
        probes = check.step([...seen, ...open.map((port) => see(port, 'later'))], nowMs);
        world.probeCount += probes.length;
        const verdict = check.error ? 'blocked' : 'ok';
        if (verdicts.at(-1) !== verdict) verdicts.push(verdict);
      }
      return verdicts.join();
    },
  };
  return world;
}

const CASES: Record<string, [Firewall, number[], number[]]> = {
  everything: [CLOSED, [81], []],
  'an open connection': [CLOSED, [], [80]],
  'only new connections': [(_, kind) => kind !== 'first', [80], [80]],
  'only replies': [(_, kind) => kind !== 'reply', [80], []],
};
for (const [name, [firewall, ports, open]] of Object.entries(CASES))
  t.test(`a firewall that drops ${name} blocks the route until it is fixed`, async (t) => {
    const world = simulate();
    t.equal(world.run(60, OPEN, [80]), 'ok');
    t.equal(world.probeCount, 0);
    t.equal(world.run(4, firewall, ports, open), 'ok,blocked');
    t.equal(world.run(3600, firewall), 'blocked', 'also without traffic');
    t.match(world.run(14, OPEN), /ok$/);
  });

t.test('an allow list does not block the route, and is not probed forever', async (t) => {
  const world = simulate();
  const allowList: Firewall = (port) => port === 502;
  world.run(3600, allowList, [502]);
  t.equal(
    world.run(
      3600,
      allowList,
      Array.from({ length: 60 }, (_, i) => i + 1),
    ),
    'ok',
  );
  t.equal(world.probeCount, 5);
});

t.test('a reload of the firewall does not block the route', async (t) => {
  const world = simulate();
  t.strictSame([world.run(2, CLOSED, [80]), world.run(60, OPEN)], ['ok', 'ok']);
});
