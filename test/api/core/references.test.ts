import t from 'tap';
import { resolve } from '../../../src/api/core/references.ts';
import type { SwarmError } from '../../../src/model/swarm-error.ts';

interface Thing {
  readonly id: string;
  readonly name: string;
}
const things: readonly Thing[] = [
  { id: 'abc1', name: 'web' },
  { id: 'abd2', name: 'abc' },
  { id: 'xyz3', name: 'abc1' },
  { id: 'zzz4', name: 'twin' },
  { id: 'zzz5', name: 'twin' },
];
const find = (ref: string) => resolve('node', ref, things, ({ name }) => [name]).id;

t.test('prefers the full id, then the name, then an id prefix', async (t) => {
  t.equal(find('abc1'), 'abc1', 'an id takes precedence over another object’s name');
  t.equal(find('abc'), 'abd2', 'a name takes precedence over an id prefix');
  t.equal(find('x'), 'xyz3', 'prefix');
});

/** The error for `ref`. */
function refusalOf(ref: string): unknown {
  try {
    return find(ref);
  } catch (error) {
    return (error as SwarmError).detail;
  }
}

t.test('refuses unknown and ambiguous references', async (t) => {
  const kind = 'node';
  t.same(refusalOf('nope'), { code: 'SWARM_NOT_FOUND', kind, ref: 'nope' });
  t.same(refusalOf(''), { code: 'SWARM_NOT_FOUND', kind, ref: '' });
  t.same(refusalOf('ab'), { code: 'SWARM_AMBIGUOUS', kind, ref: 'ab', count: 2 });
  t.same(refusalOf('twin'), { code: 'SWARM_AMBIGUOUS', kind, ref: 'twin', count: 2 });
});
