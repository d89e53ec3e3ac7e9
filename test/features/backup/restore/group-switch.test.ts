/** Runs the manager's side of a group's switch against modelled nodes, with seeded failures at every step. */
import t from 'tap';
import { Prng } from '../../../../src/base/prng.ts';
import {
  finishSwitch,
  type GroupParts,
  switchGroup,
} from '../../../../src/features/backup/restore/manager/group-switch.ts';
import {
  applySwitchEvent,
  type GroupSwitch,
  type SwitchEvent,
  type SwitchMember,
} from '../../../../src/model/backup/group-switches.ts';

type Data = 'previous' | 'restored';

interface Replica {
  data: Data;
  running: Data | undefined;
  /** A lease ends with the agent, or by itself. */
  fence: 'none' | 'lease' | 'file';
  /** Its pin names a lost node, which may return with the previous data. */
  isElsewhere: boolean;
}

const toMember = (item: string, isMoved = false): SwitchMember => ({
  item,
  nodeId: item,
  formerNodeId: isMoved ? 'lost' : item,
  sources: ['data'],
});

async function simulate(seed: number) {
  const prng = new Prng(seed);
  let rate = [0, 0.01, 0.03, 0.1][seed % 4] ?? 0;
  const members = Array.from({ length: 2 + prng.nextBelow(4) }, (_, at) =>
    toMember(`db.${at}`, prng.chance(0.1)),
  );
  const replicas = members.map(({ formerNodeId }): Replica => {
    const isElsewhere = formerNodeId === 'lost';
    return {
      data: 'previous',
      running: isElsewhere ? undefined : 'previous',
      fence: 'none',
      isElsewhere,
    };
  });
  const find = ({ item }: SwitchMember) => replicas[Number(item.slice(3))] as Replica;
  const client = new AbortController();
  const takeovers: Promise<unknown>[] = [];
  let switches: readonly GroupSwitch[] = [];
  let isManagerDead = false;
  let hasMixed = false;

  /** Tasks start whenever they can. */
  const settle = () => {
    for (const one of replicas)
      if (!one.isElsewhere && one.fence === 'none') one.running ??= one.data;
    const versions = replicas.flatMap((one) =>
      one.isElsewhere ? 'previous' : (one.running ?? []),
    );
    hasMixed ||= new Set(versions).size > 1;
  };
  const disturb = () => {
    for (const one of replicas)
      if (one.fence === 'lease' && prng.chance(rate / 4)) one.fence = 'none';
    if (prng.chance(rate / 4)) client.abort();
    if (prng.chance(rate / 4)) isManagerDead = true;
    if (switches[0] && takeovers.length < 3 && prng.chance(rate / 4))
      takeovers.push(finishSwitch(connect(false), switches[0]).catch(() => {}));
    settle();
  };
  function connect(isManager: boolean): GroupParts {
    const call = async <Result>(effect: () => Result): Promise<Result> => {
      for (let turns = prng.nextBelow(20); turns > 0; turns--) await undefined;
      disturb();
      if ((isManager && isManagerDead) || prng.chance(rate)) throw new Error('request lost');
      const result = effect();
      settle();
      if (!prng.chance(rate)) return result;
      isManagerDead ||= isManager && prng.chance(0.5);
      throw new Error('response lost');
    };
    const change = (member: SwitchMember, fields: Partial<Replica>) =>
      void Object.assign(find(member), fields);
    return {
      propose: (event) =>
        call(() => {
          switches = applySwitchEvent(switches, event, 0);
          return switches[0];
        }),
      fence: (member) => call(() => change(member, { fence: 'lease' })),
      stopUsers: (member) => call(() => change(member, { running: undefined })),
      prepare: (member) =>
        call(() => {
          const { fence, running } = find(member);
          if (fence !== 'lease' || running) throw new Error('timed out');
          change(member, { fence: 'file', data: 'restored' });
        }),
      changePins: (member) => call(() => change(member, { isElsewhere: false })),
      resolve: (member, _, decision) =>
        call(() => {
          const isUndone = find(member).fence === 'file' && decision === 'abort';
          change(member, { fence: 'none', ...(isUndone && { data: 'previous' }) });
        }),
    };
  }

  const outcome = await switchGroup(connect(true), 'a', members, client.signal);
  rate = 0;
  await Promise.all(takeovers);
  for (const left of switches) await finishSwitch(connect(false), left);
  for (const one of replicas) if (one.fence === 'lease') one.fence = 'none';
  settle();
  const ends = new Set(replicas.map((one) => (one.fence === 'none' ? one.data : 'fenced')));
  return { outcome, hasMixed, end: [...ends].join(), left: switches.length };
}

t.test(
  'whatever fails, members never run on different data, and all end on the same',
  async (t) => {
    const seen = new Set<string>();
    const violations = [];
    for (let seed = 0; seed < 1_200; seed++) {
      const { outcome, hasMixed, end, left } = await simulate(seed);
      if (hasMixed || left > 0 || (seed % 4 === 0 && end !== 'restored')) violations.push(seed);
      seen.add(`${outcome.decision ?? 'unknown'}: ${end}`);
    }
    t.strictSame(violations, []);
    t.strictSame([...seen].sort(), [
      'abort: previous',
      'commit: restored',
      'unknown: previous',
      'unknown: restored',
    ]);
  },
);

t.test('a decision is final, and only a decided switch lets another begin', async (t) => {
  const members = [toMember('db.1'), toMember('db.2')];
  const play = (...lines: string[]) =>
    lines
      .reduce((all: readonly GroupSwitch[], line) => {
        const [attempt, change, item] = line.split(' ');
        return applySwitchEvent(
          all,
          { type: 'switch', attempt, change, item, members } as SwitchEvent,
          0,
        );
      }, [])
      .map((one) => `${one.attempt} ${one.decision ?? 'open'} ${one.members.length}`)
      .join();
  t.equal(play('a begin', 'a abort', 'a commit'), 'a abort 2');
  t.equal(play('a begin', 'a commit', 'a abort', 'a resolved db.1'), 'a commit 1');
  t.equal(play('a begin', 'a resolved db.1', 'b begin'), 'a open 2');
  t.equal(play('a begin', 'a abort', 'b begin'), 'a abort 2,b open 2');
  t.equal(play('a begin', 'a abort', 'a resolved db.1', 'a resolved db.2', 'a commit'), '');
});
