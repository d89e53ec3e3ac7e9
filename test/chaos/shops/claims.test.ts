import t from 'tap';
import {
  claimOfHistory,
  claimOfRollout,
  claimOfService,
  claimOfSite,
  claimOfStatus,
  claimOfWait,
} from './claims.ts';

const deployed = { service: 'till', version: 'v2' } as const;

t.test('--wait names a node only with its last word on the service', async (t) => {
  const waiting = 'till_app: 2/3 running: node paris1 is down';
  const named = (...lines: string[]) => claimOfWait(deployed, lines.join('\n')).exceptions;
  t.strictSame(named(waiting, 'till_app: 2/2 running'), []);
  t.strictSame(named('till_app: 1/3 running', waiting), ['paris1']);
  t.strictSame(named('till_app: 2/2 running', 'paris1 runs an older version'), ['paris1']);
});

t.test('a service runs its spec, apart from the replicas that are behind', async (t) => {
  const Spec = { TaskTemplate: { ContainerSpec: { Env: ['IMAGE=v0', 'VERSION=v2'] } } };
  const claim = { source: 'service inspect', service: 'till', runs: 'v2' };
  t.strictSame(claimOfService({ service: 'till' }, { Spec }), {
    ...claim,
    exceptions: [],
    behind: [],
  });
  t.strictSame(claimOfService({ service: 'till' }, { Spec, Behind: [{ Node: 'paris1' }] }), {
    ...claim,
    exceptions: ['paris1'],
    behind: ['paris1'],
  });
});

t.test('status names a node only beside the service', async (t) => {
  const read = (code: number, stdout: string) => {
    const { isServed, exceptions } = claimOfStatus({ service: 'till' }, 'v2', { code, stdout });
    return [isServed, exceptions];
  };
  t.strictSame(read(0, 'berlin1 ready\ntill_app 3/3 running'), [true, []]);
  t.strictSame(read(1, 'berlin1 ready\ntill_app 2/3 outdated on paris1'), [false, ['paris1']]);
});

t.test('the history speaks through its newest release', async (t) => {
  const read = (outcome: string) => {
    const releases = [
      { number: 1, outcome: 'succeeded' },
      { number: 2, outcome },
    ];
    const { runs, withdrawn } = claimOfHistory('till', ['v0', 'v2', 'v0'], releases);
    return [runs, withdrawn];
  };
  t.strictSame(read('succeeded'), ['v0', undefined]);
  t.strictSame(read('rolled-back'), [undefined, 'v2']);
  t.strictSame(read('failed'), [undefined, undefined]);
});

t.test('a rollout speaks through its table', async (t) => {
  const named = (...rows: string[]) =>
    claimOfRollout(
      deployed,
      ['paris: paris1 is starting', 'SITE   RELEASE   STATE', ...rows].join('\n'),
    ).exceptions;
  t.strictSame(named('berlin   2   serving (canary)', 'paris    2   serving'), []);
  t.strictSame(named('berlin   1   pending: offline for 1 minute'), ['berlin1', 'berlin2']);
  t.strictSame(named('berlin   1   pending: berlin2 offline for 1 minute'), ['berlin2']);
});

t.test('a serving site runs its spec, and says nothing about other sites', async (t) => {
  const read = (state: string) =>
    claimOfSite({ service: 'till', site: 'berlin' }, 'v2', [
      { site: 'berlin', state, offlineNodes: ['berlin2'] },
    ]);
  t.match(read('serving'), { runs: 'v2', isServed: true });
  t.strictSame(read('serving').exceptions, ['cloud1', 'cloud2', 'cloud3', 'paris1', 'berlin2']);
  t.equal(read('pending').runs, undefined);
});
