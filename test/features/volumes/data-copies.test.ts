import t from 'tap';
import {
  checkNodeData,
  isUnlisted,
  listCopies,
} from '../../../src/features/volumes/core/data-copies.ts';
import { makeClaim, makeMark, makePin, makeVolume, makeVolumeNode, VERSION } from './builders.ts';

const DOWN = { error: 'it is down' };
const NO_ENGINE = { isEngineAway: true };
const intact = (name: string) => makeVolume(name, { mark: makeMark() });

t.test('an engine that does not answer hides only the volumes of containers', async (t) => {
  for (const [what, more, expected] of [
    ['a complete list', {}, [false, false]],
    ['the engine answers', { isEngineAway: false }, [false, false]],
    ['the engine does not answer', NO_ENGINE, [true, false]],
    ['the node does not answer', DOWN, [true, true]],
  ] as const) {
    const node = makeVolumeNode('a', [], more);
    t.strictSame([isUnlisted(node, 'engine'), isUnlisted(node, 'host')], expected, what);
  }
});

t.test('a replica waits for the first of its mounted volumes that is wrong', async (t) => {
  const pin = makePin([makeClaim('data'), makeClaim('logs')]);
  const having = (...names: string[]) => makeVolumeNode('a', names.map(intact));
  const missing = (volume: string) => ({ reason: 'missing', volume });
  t.equal(checkNodeData(pin, having('logs', 'data')), undefined);
  t.strictSame(checkNodeData(pin, having()), missing('data'));
  t.strictSame(checkNodeData(pin, having('data', 'other')), missing('logs'));
  t.equal(checkNodeData({ ...pin, data: ['data'] }, having('data')), undefined, 'not mounted');
  t.equal(checkNodeData(pin, having('data'), 'data'), undefined, 'only the intact one is checked');
  t.strictSame(checkNodeData(pin, having(), 'logs'), missing('logs'), 'only the second one is');
});

t.test('a volume that an incomplete list lacks is unknown, not missing', async (t) => {
  const unknown = (other: string) => ({ reason: 'unknown', volume: 'data', other });
  const noEngine = makeVolumeNode('a', [], NO_ENGINE);
  t.strictSame(checkNodeData(makePin(), makeVolumeNode('a', [], DOWN)), unknown('it is down'));
  t.strictSame(checkNodeData(makePin(), noEngine), unknown('its engine does not answer'));
  t.strictSame(
    checkNodeData(makePin([{ name: 'data', generation: 0 }]), noEngine),
    unknown('its engine does not answer'),
    'a claim without a runtime may be on a volume of the engine',
  );
  t.strictSame(checkNodeData(makePin([makeClaim('data', { runtime: 'host' })]), noEngine), {
    reason: 'missing',
    volume: 'data',
  });
  t.equal(checkNodeData(makePin(), makeVolumeNode('a', [intact('data')], DOWN)), undefined);
});

t.test('each copy has a state, and a node that does not answer may have one', async (t) => {
  const superseded = { generation: VERSION.generation + 1, hostname: 'b' };
  const statesOf = (...node: Parameters<typeof makeVolumeNode>) =>
    listCopies({ nodes: [makeVolumeNode(...node)], pins: [] }, ['data']).map(({ state }) => state);
  const mark = makeMark({ superseded });
  t.strictSame(statesOf('a', [intact('data')]), ['present']);
  t.strictSame(statesOf('a', [makeVolume('data', { mark: 'damaged' })]), ['present']);
  t.strictSame(statesOf('a', [makeVolume('data', { mark })]), ['superseded']);
  t.strictSame(statesOf('a', [makeVolume('data', { mark, isEmpty: true })]), ['empty']);
  t.strictSame(statesOf('a', [intact('other')]), []);
  t.strictSame(statesOf('a', [], DOWN), ['unknown']);
  t.strictSame(statesOf('a', [], NO_ENGINE), ['unknown']);
});

t.test('the copy that was used last comes first, and those without a time last', async (t) => {
  const usedAt = (name: string, usedAtMs: number) =>
    makeVolume(name, { mark: makeMark({ usedAtMs }) });
  const nodes = [
    makeVolumeNode('a', [usedAt('data', 20), makeVolume('logs')]),
    makeVolumeNode('b', [usedAt('data', 10), usedAt('logs', 30)]),
  ];
  t.strictSame(listCopies({ nodes, pins: [] }, ['data', 'logs']), [
    { volume: 'logs', node: 'b', state: 'present', usedAtMs: 30 },
    { volume: 'data', node: 'a', state: 'present', usedAtMs: 20 },
    { volume: 'data', node: 'b', state: 'present', usedAtMs: 10 },
    { volume: 'logs', node: 'a', state: 'present', usedAtMs: undefined },
  ]);
});
