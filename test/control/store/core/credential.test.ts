import t from 'tap';
import { selectHistory } from '../../../../src/api/core/selection.ts';
import {
  CREDENTIALS_MAX,
  createCredential,
} from '../../../../src/control/store/core/decide-credential.ts';
import { describeApplied, History } from '../../../../src/control/store/core/history.ts';
import { ONLY_ROW } from '../../../../src/control/store/core/state.ts';
import { Bench } from '../../support.ts';
import { credential, TRUST } from './commands.ts';
import { SeededStore } from './seeded-store.ts';

const create = (...row: Parameters<typeof credential>) =>
  ({ kind: 'credential_create', credential: credential(...row) }) as const;
const listIds = ({ state }: Bench) => [...state.rows('credential')].map(({ id }) => id);

t.test('credentials are revoked one by one', async (t) => {
  const bench = new Bench();
  for (const id of ['a', 'b']) bench.do(create(id));
  t.match(bench.refusal(create('a', { role: 'admin' })), { code: 'SWARM_INVALID' });
  bench.do({ kind: 'credential_revoke', id: 'a' });
  t.strictSame(listIds(bench), ['b'], 'the other one of that name stays');
  t.match(bench.refusal({ kind: 'credential_revoke', id: 'a' }), { code: 'SWARM_NOT_FOUND' });
});

t.test('the table is bounded, and expired credentials make room', async (t) => {
  const store = new SeededStore();
  store.fill('credential', CREDENTIALS_MAX - 1, (id) => ({ ...credential(id), createdAtMs: 0 }));
  store.do(create('expired', { expiresAtMs: 1 }));
  store.do(create('last', { expiresAtMs: 1e15 }));
  t.equal(store.state.row('credential', 'expired'), undefined);
  t.match(store.refusal(create('more')), /^SWARM_EXHAUSTED: .*revoke some/);
});

t.test('certificates end with their root CA, and ssh keys stay', async (t) => {
  const bench = new Bench();
  const rotateTo = (certIssuerPublicKey: string, rootRotationInProgress: boolean) => {
    const trust = { ...TRUST, certIssuerPublicKey, rootRotationInProgress };
    bench.do({ kind: 'ca_rotation_start', ca: {}, trust });
  };
  const issue = (issuer: string) => bench.do(create(issuer, { kind: 'certificate', issuer }));
  bench.do(create('key'));
  issue('old');
  rotateTo('cancelled', true);
  issue('cancelled');
  rotateTo('old', false);
  t.strictSame(listIds(bench), ['key', 'old']);
  rotateTo('new', true);
  issue('new');
  t.strictSame(listIds(bench), ['key', 'old', 'new']);
  bench.do({
    kind: 'ca_rotation_finish',
    version: bench.state.row('cluster', ONLY_ROW)?.version ?? 0,
    ca: {},
    trust: { ...TRUST, certIssuerPublicKey: 'new' },
    joinTokens: { worker: 'w', manager: 'm' },
  });
  t.strictSame(listIds(bench), ['key', 'new']);
});

t.test('the history has the rights of a credential, and finds its attempts by name', async (t) => {
  const ports = Array.from({ length: 30 }, (_, port) => `port=${port}`);
  const history = new History();
  const rows = [
    credential('a', { name: 'ci', role: 'deployer', stacks: ['shop', 'blog'], grants: ports }),
    credential('b', { name: 'eye', role: 'viewer', stacks: [], grants: [] }),
  ];
  for (const row of rows) {
    const command = { kind: 'credential_create', credential: row, atMs: 0 } as const;
    history.add(
      describeApplied({ version: 1, command, ...createCredential(new Bench().state, command) }),
    );
  }
  t.strictSame(
    history.all().map(({ note }) => note),
    [`deployer of shop, blog with ${ports.slice(0, 24).join(', ')} and 6 more`, 'viewer'],
  );
  const refusal = {
    version: 2,
    atMs: 0,
    kind: 'refusal',
    action: 'refuse',
    objectKind: 'request',
    id: '',
    name: '',
  } as const;
  const attempts = ['a', 'b'].map((id) => ({ ...refusal, by: id, credential: id }));
  const found = selectHistory([...history.all(), ...attempts], { object: 'ci', limit: 9 });
  t.strictSame(found, [history.all()[0], attempts[0]]);
});

t.test('an object hides the callers and the role of its name', async (t) => {
  const base = { version: 1, atMs: 0, kind: 'service_create', action: 'create', id: 'a' } as const;
  const other = {
    ...base,
    objectKind: 'service',
    name: 'web',
    by: 'local',
    role: 'admin',
  } as const;
  for (const object of ['local', 'admin']) {
    const own = { ...base, objectKind: 'service', name: object };
    t.strictSame(selectHistory([own, other], { object, limit: 1 }), [own]);
    for (const objectKind of ['credential', 'request'])
      t.strictSame(selectHistory([{ ...own, objectKind }, other], { object, limit: 1 }), [other]);
  }
});

t.test('a stored public key never changes', async (t) => {
  const bench = new Bench();
  const store = (publicKey: string, id = 'a') =>
    ({ kind: 'credential_key', id, publicKey }) as const;
  bench.do(create('a'));
  for (const key of ['first', 'second']) bench.do(store(key));
  t.equal(bench.state.row('credential', 'a')?.publicKey, 'first');
  t.match(bench.refusal(store('first', 'b')), { code: 'SWARM_NOT_FOUND' });
});
