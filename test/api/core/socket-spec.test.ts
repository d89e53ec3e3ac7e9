import t from 'tap';
import { checkServiceSpec } from '../../../src/api/core/service-spec.ts';
import { socketWarnings } from '../../../src/api/core/socket-spec.ts';
import type { ContainerSpec, ServiceSpec } from '../../../src/model/service-model.ts';
import type { Labels } from '../../../src/model/swarm-model.ts';
import { readSocketRights } from '../../../src/model/task-socket.ts';

const LABEL = 'shoal.docker-socket';
const STACK = { 'com.docker.stack.namespace': 'shop' };
const labelled = (value: string | undefined): Labels => (value ? { [LABEL]: value } : {});
const specOf = (labels: Labels, container: Partial<ContainerSpec> = {}): ServiceSpec => ({
  name: 'web',
  labels,
  mode: { kind: 'global' },
  task: { container: { image: 'web', ...container } },
});

t.test('the label gives a role, and a deployer only its own stack', async (t) => {
  for (const [value, rights] of [
    [undefined, undefined],
    ['agent', undefined],
    ['engine', undefined],
    ['viewer', { role: 'viewer', stacks: [], grants: [] }],
    ['deployer', { role: 'deployer', stacks: ['shop'], grants: [] }],
  ] as const) {
    const labels = { ...STACK, ...labelled(value) };
    t.strictSame(readSocketRights(labels), rights, `${value}`);
  }
});

t.test('a deployer needs a stack', async (t) => {
  const mounts = [{ type: 'bind', source: '/var/run/docker.sock', target: '/s' }] as const;
  const check = (labels: Labels) => () => checkServiceSpec(specOf(labels, { mounts }));
  t.throws(check(labelled('deployer')), /docker-socket=deployer needs a service of a stack/);
  t.doesNotThrow(check({ ...STACK, ...labelled('deployer') }));
});

t.test('each way to a socket with all rights is named', async (t) => {
  const warn = (value: string | undefined, source: string, more: Partial<ContainerSpec> = {}) =>
    socketWarnings(
      specOf(labelled(value), { mounts: [{ type: 'bind', source, target: '/x' }], ...more }),
    ).join('\n');
  for (const source of ['/var/run/docker.sock', '//run/x/../docker.sock', '/run/shoal/docker.sock'])
    for (const value of [undefined, 'viewer', 'agent', 'engine']) t.equal(warn(value, source), '');
  for (const source of ['/', '/run', '/var/run/', '/run/shoal', '/run/podman/podman.sock']) {
    for (const value of [undefined, 'viewer'])
      t.match(warn(value, source), `the mount of ${source} includes a socket with full access`);
    t.equal(warn('agent', source), '');
  }
  for (const source of ['/runner', '/run/lock', '/run/docker', '/srv', 'run'])
    t.equal(warn(undefined, source), '', source);
  const volume = { driver: { options: { o: 'bind', device: '/run/docker.sock' } } };
  t.match(warn('viewer', '', { mounts: [{ type: 'volume', target: '/x', volume }] }), 'includes');
  const warnAs = (user: string) => warn('viewer', '/run/docker.sock', { image: 'host', user });
  for (const user of ['root', '0', '00', 'root:users', ':users'])
    t.match(warnAs(user), 'does not confine root', user);
  for (const user of ['', 'nobody', '10:0', 'rooted']) t.equal(warnAs(user), '', user);
});
