/** A scenario's members are fixed at its start, and every exit of their tasks is explained or reported. */
import t from 'tap';
import type { RecordedWait } from '../../src/faults/watch/healing.ts';
import { untilHealed } from '../../src/faults/watch/healing.ts';
import type { ListedFault } from '../../src/faults/wire/messages.ts';
import { measureAssertion } from '../../src/gameday/core/assertions.ts';
import type { SeenService, SeenTask } from '../../src/gameday/core/members.ts';
import type { Recording } from '../../src/gameday/core/recording.ts';
import { listMemberServices } from '../../src/gameday/member-services.ts';
import { MemberWatch } from '../../src/gameday/member-watch.ts';
import { RunState, runFailure } from '../../src/gameday/run-state.ts';
import { parseScenario } from '../../src/gameday/scenario.ts';
import type { ScenarioTask } from '../../src/gameday/tasks.ts';
import { checkOf, faultOf } from './recordings.ts';

/** A task of `db.3`: when it starts and ends, in seconds, and how. */
type Life = readonly [from: number, to?: number, end?: Partial<SeenTask>];

const CRASH = { ending: 'exited', exitCode: 134 } as const;
const KILLED = { ending: 'exited', exitCode: 137 } as const;
const DONE = { ending: 'exited', exitCode: 0 } as const;
const STOPPED = { ending: 'stopped' } as const;
const LOOP = Array.from({ length: 40 }, (_, i): Life => [15 + 7 * i, 17 + 7 * i, CRASH]);

interface Swarm {
  readonly lives: readonly Life[];
  /** The service after the start; `null` if it is removed. */
  readonly service?: Partial<SeenService> | null;
  readonly peers?: number;
  readonly toleratesLoss?: boolean;
  readonly requiresAll?: boolean;
}

async function simulate({
  lives,
  service,
  peers = 2,
  toleratesLoss = false,
  requiresAll = true,
}: Swarm) {
  let nowMs = 0;
  const state = new RunState(new AbortController().signal, () => {});
  state.now = () => nowMs;
  state.sleep = async (ms) => {
    nowMs += ms;
  };
  const taskOf = (slot: number, [from, to = Infinity, end]: Life, i: number): SeenTask[] => {
    const task = { id: `${slot}-${i}`, name: `db.${slot}`, service: 'db', nodeId: `n${slot}` };
    if (nowMs < from * 1000) return [];
    return nowMs < to * 1000
      ? [{ ...task, isRunning: true, changedMs: from * 1000 }]
      : [{ ...task, isRunning: false, changedMs: to * 1000, ...end }];
  };
  const sight = async () => {
    const own = { name: 'db', replicas: peers + 1, restart: 'any', ...service };
    if (service === null && nowMs > 0) return { services: [], tasks: [] };
    const others = Array.from({ length: peers }, (_, i) => taskOf(i + 1, [-9], 0));
    return {
      services: [own],
      tasks: [...others, ...lives.map((one, i) => taskOf(3, one, i))].flat(),
    };
  };
  const watch = new MemberWatch(
    state,
    { sight, readLog: async (id) => [id] },
    toleratesLoss,
    requiresAll,
  );
  await watch.fix(['db']);
  const runUntil = async (seconds: number) => {
    for (; nowMs <= seconds * 1000; nowMs += 500) await watch.observe();
  };
  const finish = async (seconds: number) => {
    await runUntil(seconds);
    await watch.untilSettled();
    await watch.close();
    return state.recording;
  };
  return { state, watch, runUntil, finish };
}

const FIRST: Life = [-9, 10, CRASH];

t.test('a member is missing unless it is back for good, or no longer wanted', async (t) => {
  const none = { restart: 'none' };
  const cases: [string, Swarm, string?][] = [
    ['undisturbed', { lives: [[-9]] }],
    ['one crash', { lives: [FIRST, [15]] }],
    ['slow to return', { lives: [FIRST, [60]] }],
    ['recovers from a loop', { lives: [FIRST, ...LOOP.slice(0, 4), [50]] }],
    [
      'recovers, although it may be missing',
      { lives: [FIRST, ...LOOP.slice(0, 4), [50]], toleratesLoss: true },
    ],
    ['a crash loop', { lives: [FIRST, ...LOOP] }, 'keeps crashing (exit code 134)'],
    [
      'a loop after a kill',
      { lives: [[-9, 10, KILLED], ...LOOP] },
      'keeps crashing (exit code 134)',
    ],
    ['no restart', { lives: [FIRST], service: none }, 'is not restarted (exit code 134)'],
    ['never replaced', { lives: [FIRST] }, 'is not running (exit code 134)'],
    [
      'one of three quits',
      { lives: [[-9, 10, DONE]], service: none },
      'is not restarted (exit code 0)',
    ],
    ['a one-off service', { lives: [[-9, 10, DONE]], service: none, peers: 0 }],
    ['a periodic script', { lives: [[-9, 10, DONE]], peers: 0 }],
    ['updated', { lives: [[-9, 10, STOPPED], [12]] }],
    ['scaled down', { lives: [[-9, 10, STOPPED]], service: { replicas: 2 } }],
    ['crashed, and scaled down', { lives: [FIRST], service: { replicas: 2 } }],
    ['removed', { lives: [[-9]], service: null }],
    ['global, drained', { lives: [[-9, 10, STOPPED]], service: { replicas: undefined } }],
    [
      'global, crashed',
      { lives: [FIRST], service: { ...none, replicas: undefined } },
      'is not restarted (exit code 134)',
    ],
  ];
  // The steps end at every phase of the loop, also while its task is running.
  for (const [name, swarm, missing] of cases)
    for (const seconds of [15, 16, 18, 21, 40]) {
      const recording = await (await simulate(swarm)).finish(seconds);
      t.strictSame(
        [recording.members.at(-1)?.missing, measureAssertion(recording)['members.missing']],
        [missing, missing ? 1 : 0],
        `${name}, ${seconds} s`,
      );
    }
});

t.test("other users' services on an existing swarm are no members", async (t) => {
  const all = ['web', 'db', 'cache', 'other'].map(
    (name) => ({ serviceId: name, services: [name], terms: [`service:${name}`] }) as ScenarioTask,
  );
  const tasks = {
    list: async () => all,
    find: (name: string) => all.filter(({ serviceId }) => serviceId === name),
  };
  const steps = [{ fault: 'partition service:cache:6379', checks: [{ in: 'db', run: 'true' }] }];
  const list = (keys: object, usedIds: string[]) =>
    listMemberServices(parseScenario(keys, 'x', {}), tasks, usedIds);
  t.strictSame(await list({ steps }, ['web']), ['web', 'db', 'cache']);
  t.strictSame(await list({ steps: [{ fault: 'partition @leader' }] }, []), []);
  t.equal((await list({ steps, compose: 'c' }, [])).length, 4, 'a lab has only the application');
});

t.test('downtime has the times of the tasks, not of the polls', async (t) => {
  const downtimeOf = async (lives: readonly Life[]) => {
    const { members } = await (await simulate({ lives, service: { restart: 'none' } })).finish(30);
    return members.at(-1)?.downtime.map(({ fromMs, toMs }) => [fromMs, toMs]);
  };
  t.strictSame(await downtimeOf([[-9, 10.1, KILLED], [15.2]]), [[10_100, 15_200]]);
  t.strictSame(await downtimeOf([[-9, 10.1, KILLED], [10.2]]), [[10_100, 10_200]], 'between polls');
  t.strictSame(await downtimeOf([[-9, 12, STOPPED], [10]]), [], 'a start-first update');
  t.strictSame(await downtimeOf([FIRST]), [[10_000, 30_500]], 'until the end');
  const held: Life[] = [[-9, 10, STOPPED]];
  const { runUntil, finish } = await simulate({ lives: held });
  await runUntil(20);
  held[0] = [20];
  t.strictSame(
    (await finish(30)).members.at(-1),
    { name: 'db.3', downtime: [{ fromMs: 10_000, toMs: 20_000 }] },
    'a task that was held down runs again',
  );
});

t.test('a moment of running in a crash loop is not healed', async (t) => {
  const heal = async (swarm: Swarm, hit: string[] = []) => {
    const { state, watch, runUntil } = await simulate(swarm);
    await runUntil(11);
    const waits: RecordedWait[] = [];
    const onProblem = (problem: string) => {
      if (state.now() > 120_000) throw runFailure(problem);
    };
    const healing = { now: state.now, sleep: state.sleep, onProblem };
    const atMs = await watch.untilBack(
      waits,
      (run) => untilHealed([{ slow: '', run }], waits, healing),
      hit,
    );
    for (const [i, { fromMs }] of waits.entries()) t.equal(fromMs, waits[i - 1]?.toMs ?? 11_500);
    return Math.floor(atMs / 1000);
  };
  t.equal(await heal({ lives: [FIRST, [15]] }), 15, 'the time to confirm it does not count');
  t.equal(await heal({ lives: [FIRST, ...LOOP.slice(0, 2), [29]] }), 29);
  await t.rejects(heal({ lives: [FIRST, ...LOOP] }), /db.3 keeps crashing \(exit code 134\)/);
  t.equal(await heal({ lives: [FIRST, ...LOOP], toleratesLoss: true }), 22, 'if it may be missing');
  const unasserted = { lives: [FIRST, ...LOOP], requiresAll: false };
  t.equal(await heal(unasserted, ['web.1']), 15, 'a bystander only has to run');
  await t.rejects(heal(unasserted, ['db.1']), /db.3 keeps crashing/);
  t.equal(await heal({ lives: [FIRST], service: { restart: 'none' } }), 11, 'nothing to wait for');
});

t.test('only what the scenario did explains an exit', async (t) => {
  const ofTasks = { between: { sides: [['task:db.3'], []] } };
  const kinds = {
    kill: ofTasks,
    partition: ofTasks,
    reboot: { subjects: ['n3'] },
  };
  const causesOf = async (action: keyof typeof kinds | 'run' | 'wait', ...lives: Life[]) => {
    const { state, finish } = await simulate({ lives });
    const { steps, faults, checks } = state.recording;
    const window = { fromMs: 9_000, toMs: 20_000 };
    steps.push({ ...window, startMs: 9_500, text: '', bands: [], rebooted: [], waits: [] });
    if (action === 'run') checks.push({ ...checkOf('it', 'passed'), ...window, kind: 'run' });
    else if (action !== 'wait') {
      const fields = { ...kinds[action], effect: { kind: action } } as Partial<ListedFault>;
      faults.push({ ...faultOf(action, 1, fields), ...window, tasks: ['db.3'] });
    }
    const recording = await finish(50);
    if (action === 'reboot')
      t.strictSame(
        [recording.exits[0]?.atMs, recording.members[2]?.downtime[0]?.fromMs],
        [9_000, 9_000],
        'it ended with its node',
      );
    return check(recording);
  };
  const check = (recording: Recording) => {
    const unexplained = recording.exits.filter(({ cause }) => cause === undefined);
    t.equal(measureAssertion(recording)['exits.unexplained'], unexplained.length);
    for (const { cause, log } of recording.exits) t.equal(log?.length, cause ? undefined : 1);
    return recording.exits.map(({ cause = '?' }) => cause).join();
  };
  const recovery: Life[] = [[15, 17, CRASH], [22]];
  t.equal(await causesOf('kill', [-9, 10, KILLED], [15]), 'kill');
  t.equal(await causesOf('kill', [-9, 10, KILLED], ...recovery), 'kill,?');
  t.equal(await causesOf('kill', [-9, 3, KILLED], [5]), '?', 'before the fault');
  t.equal(await causesOf('kill', [-9, 40, KILLED], [45]), '?', 'long after it');
  t.equal(await causesOf('partition', FIRST, [15]), '?');
  t.equal(await causesOf('partition', [-9, 10, KILLED], [15]), '?', 'out of memory');
  t.equal(await causesOf('partition', [-9, 12, { ending: 'unhealthy' }], [15]), 'partition');
  t.equal(await causesOf('wait', [-9, 12, { ending: 'unhealthy' }], [15]), '?');
  t.equal(await causesOf('reboot', [-9, 14, CRASH], ...recovery), 'reboot,?');
  t.equal(await causesOf('run', [-9, 10, KILLED], ...recovery), 'run it,?');
  t.equal(await causesOf('run', FIRST, [15]), '?', 'a command hides no crash');
  t.equal(await causesOf('wait', [-9, 10, DONE], [11]), 'its completion', 'a periodic worker');
  t.equal(await causesOf('partition', [-9, 10, DONE], [11]), '?', 'it gave up');
  t.equal(await causesOf('wait', [-9, 10, STOPPED], [15]), 'the swarm');
  t.equal(await causesOf('wait', FIRST, [15.1, 15.2, CRASH], [20]), '?,?', 'between two polls');
  const oneOff = await simulate({
    lives: [[-9, 10, DONE]],
    service: { restart: 'none' },
    peers: 0,
  });
  t.equal(check(await oneOff.finish(20)), 'its completion');
});

t.test('a check or the setup may end a task, but does not hide a crash', async (t) => {
  const TERMINATED = { ending: 'exited', exitCode: 143 } as const;
  for (const [kind, command, place, end, isExplained, isExcused] of [
    ['check', 'redis-cli shutdown nosave', 'in db.3', DONE, true, true],
    ['check', 'mongo --eval "db.shutdownServer()"', 'in db.1', DONE, true, true],
    ['check', 'kill 1', 'in db.3', TERMINATED, true, true],
    ['check', 'docker kill $id', 'on this host', KILLED, true, true],
    ['check', 'redis-cli debug segfault', 'on the network of db.3', CRASH, true, true],
    ['setup', 'pg_ctl stop', 'in db.3', DONE, true, true],
    ['check', './failover.sh', 'on this host', KILLED, false, true],
    ['check', 'kill 1', 'in db.1', CRASH, false, false],
    ['check', 'psql -v ON_ERROR_STOP=1', 'in db.3', CRASH, false, false],
    ['check', 'redis-cli ping', 'in db.3', CRASH, false, false],
    ['read', 'redis-cli get stop', 'in db.3', DONE, false, false],
  ] as const)
    for (const isDuring of [true, false]) {
      const { state, watch, finish } = await simulate({
        lives: [[-9, isDuring ? 1 : 20, end]],
        service: { restart: 'none' },
      });
      state.recording.writes.push({ atMs: 0, tookMs: 1, node: '', task: 'db.1' });
      state.recording.checks.push({
        ...checkOf(command, 'passed'),
        kind,
        place,
        fromMs: 0,
        toMs: 0,
      });
      const { exits } = await finish(30);
      t.strictSame(
        [exits[0]?.cause, watch.absent.map((one) => watch.isExcused(one))],
        [isDuring && isExplained ? `${kind} ${command}` : undefined, [isDuring && isExcused]],
        `${command} ${place}`,
      );
    }
});

t.test('a service that the scenario tests is never a one-off', async (t) => {
  const ofTasks = { between: { sides: [['task:db.3']], isOneWay: false } };
  const hit = (fields: object) => ({ faults: [{ ...faultOf('x', 1, fields), tasks: ['db.3'] }] });
  const writes = [{ atMs: 0, tookMs: 1, node: '', task: 'db.3' }];
  for (const [fields, missing] of [
    [hit(ofTasks), 1],
    [{ writes }, 1],
    [hit({}), 0],
    [{}, 0],
  ] as const)
    for (const restart of ['none', 'on-failure', 'any']) {
      const { state, finish } = await simulate({
        lives: [[-9, 10, DONE]],
        service: { restart },
        peers: 0,
      });
      Object.assign(state.recording, fields);
      t.equal(measureAssertion(await finish(20))['members.missing'], missing, restart);
    }
});
