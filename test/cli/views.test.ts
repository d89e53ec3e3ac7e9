import t from 'tap';
import type { ServiceJson, TaskJson } from '../../src/cli/client/docker-json.ts';
import { SERVICE_VIEW, viewTasks } from '../../src/cli/format/views.ts';
import { measureProgress } from '../../src/cli/stack/progress.ts';
import { classifyError } from '../../src/model/task-causes.ts';

t.test('the list of services says where their ports listen', async (t) => {
  const Ports = [{ Protocol: 'tcp', PublishedPort: 80, TargetPort: 8080, PublishMode: 'ingress' }];
  for (const [Labels, cell] of [
    [undefined, '*:80->8080/tcp'],
    [{ 'shoal.address': '192.0.2.10,2001:db8::10' }, '192.0.2.10:80->8080/tcp'],
    [{ 'shoal.address': '2001:db8::10' }, '[2001:db8::10]:80->8080/tcp'],
    [{ 'shoal.site': 'site=berlin' }, 'berlin:80->8080/tcp'],
    [{ 'shoal.address': 'stored by an older release' }, '*:80->8080/tcp'],
  ] as const) {
    const service = { Spec: { Labels }, Endpoint: { Ports } } as unknown as ServiceJson;
    t.equal(SERVICE_VIEW.columns['Ports']?.[1](service), cell);
  }
});

t.test('the list of tasks and the progress of a deployment say what a task lacks', async (t) => {
  const message = 'not ready yet: nothing listens on port 80; it listens on 80 (loopback only)';
  const inState = (State: string, Message = message) =>
    ({ ID: 'a', Slot: 1, DesiredState: 'running', Status: { State, Message } }) as TaskJson;
  const names = { services: new Map(), nodes: new Map() };
  const { view } = viewTasks([], {
    ...names,
    nowMs: 0,
    truncate: false,
    indent: false,
  });
  t.strictSame(
    [inState('starting'), inState('starting', 'starting'), inState('shutdown')].map((task) =>
      view.columns['Error']?.[1](task),
    ),
    [`"${message}"`, '', ''],
  );
  const held = 'held down by a fault';
  t.equal(view.columns['Error']?.[1](inState('shutdown', held)), `"${held}"`);
  const Spec = { Name: 'web', Mode: { Replicated: { Replicas: 1 } }, TaskTemplate: {} };
  const service = { Spec, UpdateStatus: { State: 'updating' } } as unknown as ServiceJson;
  t.equal(
    measureProgress(service, [inState('starting')], 'update').text,
    `web: 0/1 running: ${message}`,
  );
});

t.test('the progress of an update quotes its message only while it is held', async (t) => {
  const Spec = { Name: 'web', Mode: { Replicated: { Replicas: 1 } }, TaskTemplate: {} };
  const describe = (Message: string, State: string) => {
    const service = { Spec, UpdateStatus: { State: 'updating', Message, Verdict: { State } } };
    return measureProgress(service as unknown as ServiceJson, [], 'update').text;
  };
  const held = 'update held: requests fail with 5xx, and both fail; wait';
  t.equal(describe(held, 'held'), `web: 0/1 running: ${held}`);
  t.equal(describe('update in progress', 'progressing'), 'web: 0/1 running');
});

t.test('an update that waits for an old task to leave a node shows no error', async (t) => {
  const Spec = { Name: 'web', Mode: { Replicated: { Replicas: 1 } }, TaskTemplate: {} };
  const measure = (State: string, obstacles: string) => {
    const Err = `no suitable node (${obstacles})`;
    const Status = { State: 'pending', Err, Causes: classifyError(Err) };
    const service = { Spec, UpdateStatus: { State } } as unknown as ServiceJson;
    const task = { Slot: 1, DesiredState: 'running', Status } as unknown as TaskJson;
    return measureProgress(service, [task], 'update');
  };
  const port = 'host-mode port already in use on 2 nodes';
  t.match(measure('updating', `${port}; scheduling constraints not satisfied on 1 node`), {
    text: /^web: 0\/1 running: waiting for a node whose host port is free$/,
    waiting: [port],
  });
  t.match(measure('updating', 'max replicas per node limit exceed').text, /: waiting for a node/);
  t.match(measure('updating', `${port}; insufficient resources on 1 node`).text, port);
  t.match(measure('completed', port).text, port);
});

t.test('a global service does not wait for a node that is down', async (t) => {
  const Spec = { Name: 'web', Mode: { Global: {} }, TaskTemplate: {} };
  const measure = (Status: object) => {
    const tasks = [{ State: 'running' }, Status].map(
      (Status, n) => ({ NodeID: `n${n}`, DesiredState: 'running', Status }) as TaskJson,
    );
    return measureProgress({ Spec } as unknown as ServiceJson, tasks, 'update');
  };
  const down = { Err: 'down', Causes: ['nodeDown'] };
  for (const State of ['assigned', 'preparing', 'starting']) {
    t.has(measure({ State }), { phase: 'open', text: 'web: 1/2 running' }, State);
    t.has(measure({ State, ...down }), { phase: 'converged', text: 'web: 1/1 running' }, State);
  }
  t.has(measure({ State: 'running', ...down }), { phase: 'converged', text: 'web: 2/2 running' });
});

t.test('the update of a cluster that has completed without a member awaits no node', async (t) => {
  const measure = (State: string, Labels: object) => {
    const Spec = { Name: 'db', Labels, Mode: { Replicated: { Replicas: 2 } }, TaskTemplate: {} };
    const Behind = [{ Node: 'b', NodeID: 'b', Slot: 2, Reason: 'offline' }];
    const service = { Spec, Behind, UpdateStatus: { State } } as unknown as ServiceJson;
    const task = { Slot: 1, DesiredState: 'running', Status: { State: 'running' } } as TaskJson;
    return measureProgress(service, [task], 'update');
  };
  const text = 'db: 1/2 running; outdated on b (offline)';
  t.has(measure('completed', { 'shoal.cluster': 'db' }), { phase: 'converged', text });
  t.has(measure('updating', { 'shoal.cluster': 'db' }), { phase: 'open' });
  t.has(measure('completed', {}), { phase: 'open' });
});

t.test('the progress of a migration says that it is complete', async (t) => {
  const describe = (...states: string[]) => {
    const Mode = { Replicated: { Replicas: states.length } };
    const service = { Spec: { Name: 'migrate', Mode, TaskTemplate: {} } } as unknown as ServiceJson;
    const tasks = states.map(
      (State, Slot) => ({ Slot, DesiredState: 'running', Status: { State } }) as TaskJson,
    );
    return measureProgress(service, tasks, 'completion').text;
  };
  t.equal(describe('running'), 'migrate: 1/1 running');
  t.equal(describe('complete'), 'migrate: 1/1 complete');
  t.equal(describe('running', 'complete'), 'migrate: 2/2 complete or running');
});
