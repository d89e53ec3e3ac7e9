import t from 'tap';
import { explainWaitOnce } from '../../src/cli/service/hints.ts';
import { makeOverview } from './overviews.ts';
import { fakeAgent, shoal } from './shoal.ts';

t.test('a stalled wait is explained once', async (t) => {
  const printed = t.capture(console, 'error');
  const explain = explainWaitOnce(300);
  explain();
  explain();
  t.match(printed.args(), { length: 1, 0: [/up to 5 minutes; Ctrl-C/] });
});

t.test('the user learns that no task listens', async (t) => {
  const Spec = {
    Name: 'web',
    Mode: { Replicated: { Replicas: 1 } },
    TaskTemplate: { ContainerSpec: { Image: 'nginx' } },
  };
  const Endpoint = { Ports: [{ Protocol: 'tcp', PublishedPort: 80, TargetPort: 8080 }] };
  const task = {
    ID: 't',
    ServiceID: 's',
    Slot: 1,
    DesiredState: 'running',
    Status: { State: 'running' },
  };
  const overview = makeOverview(1, 1);
  let isDeaf = true;
  const agent = await fakeAgent(t, ({ path }) => {
    const services = overview.services.map((one) => ({ ...one, id: 's', isDeaf }));
    if (path.includes('/overview')) return { status: 200, body: { ...overview, services } };
    if (path.includes('/tasks')) return { status: 200, body: [task] };
    if (path.includes('/distribution/'))
      return { status: 200, body: { Descriptor: { digest: 'sha256:1' } } };
    return { status: 200, body: { ID: 's', Spec, Endpoint } };
  });
  const env = { SHOAL_SOCKET: agent.socket };
  const words = 'service create --name web -p 80:8080';
  const create = (...flags: string[]) => shoal([...words.split(' '), ...flags, 'nginx'], env);
  t.match(await create('--quiet'), { code: 0, stderr: /^$/ });
  t.equal(
    agent.calls.filter(({ path }) => path.includes('/overview')).length,
    1,
    '--quiet asks the nodes only whether the port is open',
  );
  t.match(await create(), {
    code: 0,
    stderr: /running\nnote: web is not listening on its target port/,
  });
  isDeaf = false;
  t.match(await create(), { code: 0, stderr: /^web: 1\/1 running\n$/ });
});
