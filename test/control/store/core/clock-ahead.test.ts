import t from 'tap';
import { CREDENTIALS_MAX } from '../../../../src/control/store/core/decide-credential.ts';
import type { NodeId } from '../../../../src/model/swarm-model.ts';
import { credential } from './commands.ts';
import { SeededStore, summarize } from './seeded-store.ts';

const YEAR_MS = 365 * 86_400_000;

const create = (id: string, expiresAtMs: number) =>
  ({ kind: 'credential_create', credential: credential(id, { expiresAtMs }) }) as const;

t.test('a credential that appears expired is deleted only to make room', async (t) => {
  const store = new SeededStore();
  store.do(create('later', store.nowMs + 2_000));
  store.do(create('sooner', store.nowMs + 1_000));
  store.nowMs += YEAR_MS;
  t.strictSame(summarize(store.do(create('a', 1e15))), ['+credential a']);
  store.fill('credential', CREDENTIALS_MAX, (id) => ({ ...credential(id), createdAtMs: 0 }));
  t.strictSame(summarize(store.do(create('b', 1e15))), ['-credential sooner', '+credential b']);
  t.strictSame(summarize(store.do(create('c', 1e15))), ['-credential later', '+credential c']);
  t.match(store.refusal(create('d', 1e15)), /^SWARM_EXHAUSTED/);
});

t.test('a removed node stays locked out when its certificate appears expired', async (t) => {
  const findEntry = (stepMs: number) => {
    const store = new SeededStore();
    for (const name of ['first', 'second']) {
      store.node(name);
      store.do({ kind: 'node_remove', nodeId: name as NodeId, force: true });
      store.nowMs += stepMs;
    }
    const row = store.state.row('removed', 'first');
    return row && [row.nodeId, row.hostname];
  };
  t.strictSame(findEntry(0), ['first', 'first']);
  t.strictSame(findEntry(YEAR_MS), ['first', undefined], 'its name is free again');
});
