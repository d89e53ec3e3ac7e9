import t from 'tap';
import { type ControlAddress, ManagerSearch } from '../../../src/control/index.ts';
import { Listener } from '../../../src/control/transport/listener.ts';
import { ALPN_CA } from '../../../src/control/wire/protocol.ts';
import { HOST, World } from './managers.ts';

type Config = ConstructorParameters<typeof ManagerSearch>[0];

/** Nothing listens there. */
const ELSEWHERE = '127.0.0.2';
const member = (id: string, address = ELSEWHERE, isMetered = false) => ({ id, address, isMetered });
const refuse = () => Promise.reject(new Error('status 403'));
const ignore = () => {};

function makeSearch(config: Partial<Config>, caPem = '', known: readonly ControlAddress[] = []) {
  const session = { hasQuorum: false, identity: { caPem }, managers: () => known };
  const log = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  const defaults = { isMetered: false, members: () => [member('a')], ask: refuse, log };
  return { session, search: new ManagerSearch({ session, ...defaults, ...config }) };
}

t.test('finds a manager by its certificate', async (t) => {
  await World.run({}, async (world) => {
    const { identity } = await world.worker();
    const { remote } = world.first;
    const find = async (config: Partial<Config>, known: readonly ControlAddress[] = []) => {
      const { search } = makeSearch(config, identity.caPem, known);
      for (const nowMs of [0, 2_000]) await search.check(nowMs);
      return search.found;
    };
    t.strictSame(await find({ ask: async () => [remote] }), [remote], 'that a member names');
    t.strictSame(
      await find({ members: () => [member('a', HOST)] }, [{ ...remote, address: ELSEWHERE }]),
      [remote],
      'at the address of a member that does not answer',
    );
    const worker = await Listener.open({
      ...identity,
      listen: { address: HOST, port: 0 },
      protocols: [ALPN_CA],
      onSocket: (socket) => socket.on('error', ignore),
      log: world.log,
    });
    t.teardown(() => worker.close(0));
    await World.run({}, async (other) => {
      const named = [{ address: HOST, port: worker.port }, other.first.remote, remote];
      t.strictSame(
        await find({ ask: async () => named }),
        [remote],
        'and neither a worker nor the manager of another swarm',
      );
    });
  });
});

/** Checks every two seconds. @returns The members that were asked, by second. */
async function askedWithin(seconds: number, config: Partial<Config>, quorumAt?: number) {
  const asked = new Map<number, string[]>();
  let second = 0;
  const { search, session } = makeSearch({
    ...config,
    ask: async (id) => {
      asked.set(second, [...(asked.get(second) ?? []), id]);
      return [];
    },
  });
  for (; second <= seconds; second += 2) {
    session.hasQuorum = second === quorumAt;
    await search.check(second * 1000);
  }
  return asked;
}

t.test('searches ever more rarely, and starts again after a session with a quorum', async (t) => {
  t.strictSame([...(await askedWithin(100, {})).keys()], [2, 6, 14, 30, 60, 90]);
  t.strictSame([...(await askedWithin(30, {}, 20)).keys()], [2, 6, 14, 24, 28]);
  t.strictSame(
    [...(await askedWithin(1_700, { isMetered: true })).keys()],
    [30, 90, 210, 450, 930, 1_530],
  );
});

t.test(
  'asks all members in turn, and those on metered links only if there are no others',
  async (t) => {
    const near = [...'abcdefg'].map((id) => member(id));
    const far = [member('x', ELSEWHERE, true), member('y', ELSEWHERE, true)];
    const asked = [...(await askedWithin(14, { members: () => [...far, ...near] })).values()];
    t.strictSame(
      asked.map(({ length }) => length),
      [3, 3, 3],
    );
    t.strictSame([...new Set(asked.flat())].sort(), [...'abcdefg']);
    t.strictSame([...(await askedWithin(2, { members: () => far })).values()], [['x', 'y']]);
  },
);
