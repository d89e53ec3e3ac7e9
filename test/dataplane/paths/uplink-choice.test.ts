/** The rules and intervals of `UplinkChoice` that `test/sim/uplinks.test.ts` cannot see in the traffic. */
import t from 'tap';
import { Prng } from '../../../src/base/prng.ts';
import { UplinkChoice } from '../../../src/dataplane/paths/core/uplink-choice.ts';
import { encodeUplinks, type UplinkObstacle } from '../../../src/model/uplinks.ts';

/** A node whose checks are answered immediately, unless their uplink is silent. */
function node(names = ['eth0', 'wwan0']) {
  const host = {
    nowMs: 0,
    witnesses: ['a'],
    silent: new Set<string>(),
    metered: new Set<string>(),
    obstacles: new Map<string, UplinkObstacle>(),
  };
  const sent: { uplink: string; peer: string; id: number; atMs: number }[] = [];
  const choice = new UplinkChoice(
    names,
    {
      isMetered: (uplink) => host.metered.has(uplink),
      witnesses: () => host.witnesses,
      isWitness: (peer) => host.witnesses.includes(peer),
      obstacleOf: (uplink) => host.obstacles.get(uplink),
      sendCheck: (uplink, peer, id) => sent.push({ uplink, peer, id, atMs: host.nowMs }),
    },
    new Prng(1),
  );
  const tick = () => {
    const { length } = sent;
    choice.tick(host.nowMs);
    for (const { uplink, peer, id } of sent.slice(length))
      if (!host.silent.has(uplink)) choice.onReply(peer, { id, observed: undefined }, host.nowMs);
  };
  /** @returns The checks that were sent meanwhile. */
  const run = (ms: number) => {
    const [endMs, { length }] = [host.nowMs + ms, sent];
    for (let ticks = 0; choice.nextDeadlineMs() <= endMs; ticks++) {
      if (ticks > ms / 10 + 10) throw new Error('the deadline does not advance');
      host.nowMs = Math.max(host.nowMs, choice.nextDeadlineMs());
      tick();
    }
    host.nowMs = endMs;
    return sent.slice(length);
  };
  return {
    host,
    choice,
    run,
    status: () => `${encodeUplinks(choice.report().uplinks)} ${choice.report().switches}`,
    /** Returns the last interval between two checks of an uplink within that time. */
    intervalMs(name: string, ms: number) {
      const [before, last] = run(ms)
        .filter(({ uplink }) => uplink === name)
        .slice(-2);
      return before && last && last.atMs - before.atMs;
    },
    obstruct(name: string, obstacle?: UplinkObstacle) {
      if (obstacle) host.obstacles.set(name, obstacle);
      else host.obstacles.delete(name);
      tick();
    },
  };
}

t.test('a reply from another peer than the witness proves nothing', async (t) => {
  const { host, choice, run, status } = node();
  host.silent.add('eth0');
  const { id } = run(0).find(({ uplink }) => uplink === 'eth0')!;
  t.notOk(choice.onReply('b', { id, observed: undefined }, 0));
  t.ok(status().startsWith('eth0:unknown'));
  t.ok(choice.onReply('a', { id, observed: undefined }, 0));
  t.ok(status().startsWith('eth0:working'));
});

t.test('an obstacle moves traffic to an uplink that works, or else to the next one', async (t) => {
  for (const [silent, expected] of [
    [[], 'eth1'],
    [['eth1'], 'wwan0'],
    [['eth1', 'wwan0'], 'eth1'],
  ] as const) {
    const { host, choice, run, obstruct } = node(['eth0', 'eth1', 'wwan0']);
    host.silent = new Set(silent);
    run(100);
    const { epoch } = choice;
    obstruct('eth0', 'no_carrier');
    t.strictSame(
      [choice.active.name, choice.epoch, choice.report().switches],
      [expected, epoch + 1, 1],
    );
    t.strictSame(
      ['eth0', expected].map((name) => choice.hasLeft(name)),
      [true, false],
    );
  }
});

t.test(
  'only a brief loss of the address or route of the active uplink goes unreported',
  async (t) => {
    const healthy = 'eth0:working:active,wwan0:working 0';
    for (const obstacle of ['no_address', 'no_route'] as const) {
      const { choice, run, obstruct, status } = node();
      run(100);
      obstruct('eth0', obstacle);
      run(999);
      t.strictSame([choice.active.name, status()], ['wwan0', healthy]);
      obstruct('eth0');
      t.strictSame([choice.active.name, status()], ['eth0', healthy]);
      obstruct('wwan0', obstacle);
      t.equal(status(), `eth0:working:active,wwan0:${obstacle} 0`);
      obstruct('wwan0');
      obstruct('eth0', obstacle);
      run(1000);
      t.equal(status(), `eth0:${obstacle},wwan0:working:active 1`);
    }
    const { obstruct, status } = node();
    obstruct('eth0', 'no_address');
    t.equal(status(), 'eth0:no_address,wwan0:working:active 1', 'it had never worked');
  },
);

t.test('a node that cannot check looks at the host every 5 s', async (t) => {
  const lonely = node();
  lonely.host.witnesses = [];
  t.strictSame([lonely.run(0), lonely.choice.nextDeadlineMs()], [[], 5000]);
  lonely.host.witnesses = ['a'];
  lonely.choice.onPeers([]);
  t.equal(lonely.run(0).length, 2, 'a new peer is checked immediately');
  lonely.choice.onPeers([]);
  t.equal(lonely.run(0).length, 0);

  const { host, run, obstruct, status } = node();
  obstruct('wwan0', 'missing');
  t.notOk(run(5000).some(({ uplink }) => uplink === 'wwan0'));
  host.obstacles.clear();
  run(5000);
  t.equal(status(), 'eth0:working:active,wwan0:working 0');
});

t.test('an uplink is checked as often as a result could change something', async (t) => {
  // The silent uplinks, the metered ones, and the intervals of eth0, eth1 and wwan0 after an hour.
  const cases: [string[], string[], number[]][] = [
    [[], [], [300, 180_000, 180_000]],
    [[], ['eth0'], [300_000, 180_000, 180_000]],
    [['eth1', 'wwan0'], [], [300, 180_000, 180_000]],
    [['eth0'], [], [1000, 300, 180_000]],
    [['eth0'], ['eth0'], [60_000, 300, 180_000]],
    [['eth0', 'eth1'], [], [1000, 60_000, 5000]],
    [['eth0', 'eth1', 'wwan0'], [], [1000, 60_000, 60_000]],
  ];
  const names = ['eth0', 'eth1', 'wwan0'];
  for (const [silent, metered, expected] of cases) {
    const { host, run, intervalMs } = node(names);
    Object.assign(host, { silent: new Set(silent), metered: new Set(metered) });
    run(2_000_000);
    t.strictSame(
      names.map((name) => Math.round(intervalMs(name, 620_000)!)),
      expected,
      `silent: ${silent}; metered: ${metered}`,
    );
  }
});

t.test(
  'traffic causes checks on a metered uplink only while there is an alternative',
  async (t) => {
    const { host, choice, run, obstruct } = node();
    host.metered.add('eth0');
    const checksAfterTraffic = (ms: number) => {
      choice.onTraffic(2000, host.nowMs);
      return run(ms).length;
    };
    run(10_000);
    t.equal(checksAfterTraffic(100), 1);
    t.equal(checksAfterTraffic(1900), 0, 'a burst counts as one frame');
    t.equal(checksAfterTraffic(10_000), 8, 'continuous traffic keeps them running for its period');
    t.equal(checksAfterTraffic(10_000), 1);
    obstruct('wwan0', 'no_carrier');
    t.equal(checksAfterTraffic(10_000), 0);
  },
);

t.test('a standby is being checked until it replies or fails', async (t) => {
  const { host, choice, run } = node();
  host.silent.add('wwan0');
  const isChecking = (ms: number) => run(ms) && choice.isCheckingStandby;
  t.strictSame(
    [choice.isCheckingStandby, isChecking(4900), isChecking(2000)],
    [false, true, false],
  );
  const other = node();
  other.host.silent.add('eth0');
  other.run(100);
  t.notOk(other.choice.isCheckingStandby);
});

t.test('a new order needs the same uplinks, and takes effect at the next reply', async (t) => {
  const { choice, run, status } = node();
  run(100);
  for (const names of [['wwan0'], ['wwan0', 'eth1'], ['wwan0', 'eth0', 'eth1']])
    t.notOk(choice.reorder(names), `${names}`);
  t.ok(choice.reorder(['eth0', 'wwan0']));
  t.equal(status(), 'eth0:working:active,wwan0:working 0');
  t.ok(choice.reorder(['wwan0', 'eth0']));
  run(0);
  t.equal(status(), 'wwan0:working:active,eth0:working 1');
});

t.test('a restart continues on the saved uplink, if it is still listed', async (t) => {
  for (const [name, expected] of [
    ['eth0', 'eth0:unknown:active,wwan0:unknown 3'],
    ['wwan0', 'eth0:unknown,wwan0:working:active 3'],
    ['eth1', 'eth0:unknown:active,wwan0:unknown 0'],
  ] as const) {
    const { choice, status } = node();
    const saved = { name, epoch: 7, switches: 3 };
    choice.restore(saved, 0);
    t.equal(status(), expected);
    if (name !== 'eth1') t.strictSame(choice.save(), saved);
  }
});

t.test('a failure during an injected fault does not lengthen the hold-down', async (t) => {
  for (const isInjected of [true, false]) {
    const { host, choice, run, obstruct } = node();
    run(100);
    for (let i = 0; i < 2; i++) {
      if (isInjected) choice.onFaultStarted(host.nowMs);
      obstruct('eth0', 'no_carrier');
      obstruct('eth0');
      if (isInjected) choice.onFaultEnded();
      run(22_000);
    }
    t.equal(choice.active.name, isInjected ? 'eth0' : 'wwan0');
  }
});

t.test('retries alternate between the last witness and the other peers', async (t) => {
  const { host, run } = node(['eth0']);
  host.witnesses = ['a', 'b', 'c'];
  run(100);
  host.silent.add('eth0');
  t.equal(
    run(1200)
      .map(({ peer }) => peer)
      .join(''),
    'abacaba',
  );
});

t.test(
  'a silent uplink is left 2.2 s after its first miss, also on an idle metered node',
  async (t) => {
    for (const metered of [[], ['eth0']]) {
      const { host, choice, run } = node();
      host.metered = new Set(metered);
      run(100);
      host.silent.add('eth0');
      choice.checkNow();
      run(2199);
      t.equal(choice.active.name, 'eth0');
      run(1);
      t.equal(choice.active.name, 'wwan0');
    }
  },
);

t.test("after a standby's first reply, the active uplink gets six more checks", async (t) => {
  const { host, choice, run } = node();
  run(100);
  host.silent = new Set(['eth0', 'wwan0']);
  run(3000);
  host.silent.delete('wwan0');
  const uplinks: string[] = [];
  for (let ms = 0; choice.active.name === 'eth0' && ms < 5000; ms++)
    uplinks.push(...run(1).map(({ uplink }) => uplink));
  const between = uplinks.slice(uplinks.indexOf('wwan0'));
  t.equal(between.filter((name) => name === 'eth0').length, 6);
});

t.test('a backup that traffic leaves for a better uplink is not held down', async (t) => {
  const { choice, run, obstruct } = node(['eth0', 'eth1', 'wwan0']);
  for (let i = 0; i < 2; i++) {
    obstruct('eth0', 'no_carrier');
    obstruct('eth0');
    run(60_000);
  }
  for (const name of ['eth1', 'eth0']) obstruct(name, 'no_carrier');
  obstruct('eth1');
  run(21_000);
  t.equal(choice.active.name, 'eth1');
});

t.test('a lost address is no switch if there is nothing to switch to', async (t) => {
  const { run, obstruct, status } = node(['eth0']);
  run(100);
  obstruct('eth0', 'no_address');
  run(2000);
  t.equal(status(), 'eth0:no_address:active 0');
});

t.test('the first uplink asks only peers that a working backup has reached', async (t) => {
  const { host, run } = node();
  run(100);
  host.witnesses = ['behind the router', 'a'];
  host.silent = new Set(['eth0', 'wwan0']);
  const checks = run(2000);
  const peersOf = (name: string) =>
    new Set(checks.flatMap(({ uplink, peer }) => (uplink === name ? peer : [])));
  t.strictSame([[...peersOf('eth0')], peersOf('wwan0').size], [['a'], 2]);
  host.witnesses = ['b'];
  t.strictSame([...new Set(run(1000).map(({ peer }) => peer))], ['b'], 'a has left');
});

t.test(
  'a standby that had failed is tried again as soon as the active uplink is silent',
  async (t) => {
    const { host, choice, run } = node();
    host.silent.add('wwan0');
    run(600_000);
    host.silent.add('eth0');
    t.ok(run(2000).filter(({ uplink }) => uplink === 'wwan0').length >= 3);
    host.silent.delete('wwan0');
    run(1000);
    t.equal(choice.active.name, 'wwan0');
  },
);

t.test('without a working backup, any peer can prove the first uplink', async (t) => {
  const { host, run, obstruct } = node();
  run(100);
  obstruct('wwan0', 'no_carrier');
  host.witnesses = ['a', 'b'];
  host.silent.add('eth0');
  t.ok(run(2000).some(({ peer }) => peer === 'b'));
});

t.test('the standbys are checked again once the witnesses are back', async (t) => {
  const { host, run, status } = node();
  host.silent = new Set(['eth0', 'wwan0']);
  run(600_000);
  host.silent.delete('eth0');
  run(1000);
  t.equal(status(), 'eth0:working:active,wwan0:unknown 0');
});
