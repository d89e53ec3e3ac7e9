/** The record follows a value to each of its uses, also from rows without fingerprints. */
import { createPrivateKey } from 'node:crypto';
import t from 'tap';
import { secretsOf } from '../../../src/control/store/index.ts';
import { formatExposure } from '../../../src/features/exposure/cli.ts';
import { splitEnvironment } from '../../../src/features/exposure/core/variables.ts';
import { lacksFingerprint } from '../../../src/features/exposure/fingerprints.ts';
import { makeItem } from '../../../src/features/exposure/items.ts';
import { listExposedRemovals, reportExposure } from '../../../src/features/exposure/report.ts';
import type { ExposedItem } from '../../../src/model/exposure.ts';
import type { ContainerSpec } from '../../../src/model/service-model.ts';
import type { SecretId } from '../../../src/model/swarm-model.ts';
import { MANAGER_WAIT, World } from '../../control/manager/managers.ts';
import { serviceSpec } from '../../control/store/core/commands.ts';
import { networkSpec } from '../../control/support.ts';
import { issue } from '../../support/certificates.ts';
import { skipUnless } from '../../support/prerequisites.ts';
import { until } from '../../support/until.ts';

const NOWHERE = 'node.id==none';

/** A swarm with one worker, whose record the tests read. */
async function open(world: World) {
  const { identity, session } = await world.worker();
  const { nodeId } = identity;
  const listRows = () => [...world.manager.group.replica.state.rows('exposure')];
  const report = () => reportExposure(world.manager, nodeId)[0]!;
  /** Creates or updates a service. Only with `isSent` does the worker get its task. */
  const deploy = async (
    name: string,
    container: Partial<ContainerSpec>,
    isSent = false,
    more = {},
  ) => {
    const { manager } = world;
    const placement = { constraints: [isSent ? `node.id==${nodeId}` : NOWHERE] };
    const task = { container: { image: 'host', ...container }, placement };
    const old = manager.services().find(({ spec }) => spec.name === name);
    if (old) await manager.removeService(old.id);
    const { id } = await manager.createService(serviceSpec(name, { task, ...more }), {});
    const hasTask = () => session.assignments()?.tasks.some((one) => one.serviceId === id);
    if (isSent) await until('the task is assigned', MANAGER_WAIT, hasTask);
  };
  const createSecret = async (name: string, value: Buffer | string) => {
    const data = Buffer.from(value).toString('base64');
    const secretId = (await world.manager.createSecret({ name, labels: {} }, data)) as SecretId;
    const file = { name, uid: '0', gid: '0', mode: 0o400 };
    return { secretId, secrets: [{ secretId, secretName: name, file }] };
  };
  const list = () =>
    report().items.map(({ kind, name, state, parts = [] }) =>
      [kind, name, state, ...parts].join(' '),
    );
  const remove = async () => {
    await world.manager.removeNode(nodeId, true);
    const isStored = () => listRows().some(({ kind }) => kind === 'removal');
    await until('the removal is stored', MANAGER_WAIT, isStored);
  };
  const isNoted = () => listExposedRemovals(world.manager).length > 0;
  return { nodeId, listRows, report, deploy, createSecret, list, remove, isNoted };
}

const inSwarm = (work: (swarm: Awaited<ReturnType<typeof open>>, world: World) => Promise<void>) =>
  World.run({}, async (world) => work(await open(world), world));

t.test('a password is listed wherever it is, until no use is left', (t) =>
  inSwarm(async ({ deploy, createSecret, list, report, remove, isNoted }, { manager }) => {
    const sent = await createSecret('sent', 'hunter2\n');
    const copy = await createSecret('copy', 'hunter2');
    await createSecret('other', 'hunter3');
    await deploy('till', { secrets: sent.secrets }, true);
    await deploy('office', { env: ['DB=postgres://u:hunter%32@db/x', 'PASSWORD=hunter3'] });
    await remove();
    t.strictSame(list(), [
      'secret sent current',
      'settings office current DB',
      'secret copy current',
    ]);
    t.match(
      formatExposure(report()),
      '  secret copy, with a value from the secret sent\n    shoal secret rm copy\n',
    );

    await deploy('till', {});
    await until('it is unused', MANAGER_WAIT, () =>
      manager.removeSecret(sent.secretId).then(
        () => true,
        () => false,
      ),
    );
    await manager.removeSecret(copy.secretId);
    t.strictSame(list(), ['settings office current DB']);
    t.ok(isNoted());
    await deploy('office', { env: ['DB=postgres://u:new@db/x'] });
    t.strictSame(list(), ['secret sent retired']);
    t.notOk(isNoted());

    await createSecret('sent', 'hunter2');
    t.strictSame(list(), ['secret sent current'], 'a value that returns is recognized');
    t.ok(isNoted());
  }),
);

t.test('a variable is retired only by its own change', (t) =>
  inSwarm(async ({ deploy, list, remove, isNoted }) => {
    const mode = 'MODE=production';
    await deploy(
      'till',
      { env: ['PASSWORD=1234', 'VERSION=2027.01.1', 'CODE=abcdefgh', mode] },
      true,
    );
    await deploy('office', { env: [mode, 'SAME=abcdefgh'] });
    await remove();
    t.strictSame(list(), ['settings till current CODE MODE PASSWORD VERSION']);
    await deploy('till', { env: ['PASSWORD=1234', 'VERSION=2027.01.2', 'CODE=ijklmnop', mode] });
    t.strictSame(list().sort(), [
      'settings office current SAME',
      'settings till current MODE PASSWORD',
      'settings till retired VERSION',
    ]);
    t.ok(isNoted());
    await deploy('till', { env: ['PASSWORD=5678', mode] });
    t.notOk(isNoted(), 'other settings raise no note');
  }),
);

t.test('two swarms store different rows for the same password', async (t) => {
  const keys: string[] = [];
  for (let n = 0; n < 2; n++)
    await inSwarm(async ({ deploy, listRows, report }, { manager }) => {
      await deploy('till', { env: ['PASSWORD=hunter2'] }, true);
      const find = () => listRows().find(({ kind }) => kind === 'settings');
      keys.push((await until('the row is stored', MANAGER_WAIT, find)).key);
      t.strictSame(listRows().filter(lacksFingerprint), [], 'no plain hash is stored');
      const [swarmKey = ''] = secretsOf(manager.group.replica.state).fingerprintKeys ?? [];
      t.equal(Buffer.from(swarmKey, 'base64url').length, 32);
      t.notMatch(JSON.stringify([listRows(), report()]), new RegExp(`hunter2|${swarmKey}`));
    });
  t.not(keys[0], keys[1]);
});

t.test(
  'rows without fingerprints follow their values from then on',
  { skip: skipUnless('openssl') },
  (t) => {
    const { certificate, key } = issue(t.testdir(), 'wide', { names: ['*.example.test'] });
    const keyPem = createPrivateKey(key).export({ type: 'pkcs8', format: 'pem' });
    return inSwarm(async ({ nodeId, deploy, createSecret, list, listRows }, world) => {
      const network = await world.manager.createNetwork(networkSpec('sites'));
      const db = await createSecret('db', 'hunter2');
      await createSecret('wide', certificate + key);
      await createSecret('der', createPrivateKey(key).export({ type: 'sec1', format: 'der' }));
      const env = ['PASSWORD=swordfish', 'DEBUG=1'];
      await deploy('till', { env });
      await deploy('payroll', {}, false, {
        labels: { 'shoal.http.host': 'payroll.example.test', 'shoal.http.certificate': 'wide' },
        networks: [{ target: network.id }],
      });
      const older: ExposedItem[] = [
        makeItem('secret', 'db', db.secretId),
        makeItem('settings', 'till', env),
        // This name has got another key since.
        makeItem('custom_tls', 'shop.example.test', keyPem),
        makeItem('secret', 'gone', 'unknown'),
      ];
      const add = older.map((item) => ({ ...item, nodes: [nodeId] }));
      await world.manager.group.propose({ kind: 'exposure_record', add, drop: [] });
      const expected = [
        'secret db current',
        'secret gone retired',
        'custom_tls payroll.example.test current',
        'settings till current PASSWORD',
        'secret der current',
        'secret wide current',
      ];
      t.strictSame(list(), expected, 'before they are converted');

      await world.first.closeManager();
      await world.first.reopen();
      const listOlder = () => listRows().filter(lacksFingerprint);
      await until('they are converted', MANAGER_WAIT, () => listOlder().length === 1);
      t.strictSame(list(), expected);
      await deploy('till', { env: ['PASSWORD=swordfish', 'DEBUG=0'] });
      await createSecret('db2', 'hunter2');
      await world.manager.removeSecret(db.secretId);
      t.ok(list().includes('settings till current PASSWORD'));
      t.ok(list().includes('secret db2 current'));
    });
  },
);

t.test('passwords come first among the variables that are followed', async (t) => {
  const many = Array.from({ length: 300 }, (_, n) => `V${n}=long enough`);
  const { followed, rest } = splitEnvironment([...many, 'A=b', 'TOKEN=', 'U=a://b:%@c', 'KEY=x=y']);
  t.match(followed.slice(0, 3), [
    { name: 'U', value: '%', isPassword: true },
    { name: 'KEY', value: 'x=y', isPassword: true },
    { name: 'V0', isPassword: false },
  ]);
  t.strictSame([followed.length, rest.length], [256, 48]);
});
