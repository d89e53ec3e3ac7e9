import t from 'tap';
import { parse } from 'yaml';
import { convertStack } from '../../../src/cli/compose/convert.ts';
import { checkCompose } from '../../../src/cli/compose/model.ts';
import { DependencyGate, READY_GRACE_MS } from '../../../src/cli/stack/dependencies.ts';
import type { ResolvedService } from '../../../src/cli/stack/update.ts';

const task = (State: string, status = {}, DesiredState = 'running', Slot = 1) => ({
  Slot,
  DesiredState,
  Status: { State, ...status },
});
const STARTED = task('starting', { ContainerStatus: { PID: 7 } });
const UNHEALTHY = task(
  'failed',
  { Err: 'task: non-zero exit (137): unhealthy container', Causes: ['unhealthy', 'exit'] },
  'shutdown',
);
const PLAIN = 'depends_on: [db]';

interface Case {
  /** The keys of `app`. */
  readonly app?: string;
  /** The keys of a third service. */
  readonly third?: string;
  readonly decision?: object;
  /** The tasks of `db`, at first and afterwards. */
  readonly tasks?: readonly object[];
  readonly later?: readonly object[];
  readonly update?: string;
  /** The health check of `db`. */
  readonly check?: string;
  readonly printed?: string[];
}

/** Returns when `app` is deployed. */
async function findRelease({
  app = PLAIN,
  third = '',
  decision,
  tasks = [STARTED],
  later = tasks,
  update,
  check = 'true',
  printed = [],
}: Case) {
  const file = checkCompose(
    parse(
      `services: {db: {image: x, healthcheck: {test: "${check}"}}, app: {image: x, ${app}}, third: {image: x, ${third}}}`,
    ),
  );
  const stack = convertStack(file, { stack: 'st', folder: '/', home: '/', warn: () => {} });
  const services = stack.services.map((one) => ({ ...one, ...decision }) as ResolvedService);
  const api = {
    tasks: async () => tasks,
    service: async () => ({ Spec: services[0]?.spec, UpdateStatus: { State: update } }),
  };
  const gate = new DependencyGate(api as never, services, (line) => printed.push(line));
  for (const [when, nowMs] of Object.entries({
    now: 0,
    soon: READY_GRACE_MS,
    late: 1e6,
    timeout: 1e6,
  })) {
    if ((await gate.findReady(services.slice(1, 2), nowMs, when === 'timeout')).result) return when;
    api.tasks = async () => later;
  }
  return 'never';
}

const needs = (name: string, condition: string) =>
  `depends_on: {${name}: {condition: service_${condition}}}`;
const CASES: Readonly<Record<string, readonly Case[]>> = {
  now: [
    { check: 'wget -qO- app' },
    { check: 'curl -f http://st_app:80/up', decision: { present: {} } },
    { tasks: [task('running')] },
    { tasks: [task('running')], app: `${PLAIN}, restart: "no"` },
    { tasks: [UNHEALTHY, UNHEALTHY], decision: { present: {} } },
  ],
  soon: [
    { check: 'pg_isready -U app' },
    { check: 'curl -u app:secret localhost/app | grep app' },
    {},
    { app: needs('db', 'started') },
    { app: `${PLAIN}, restart: on-failure` },
    { decision: { present: {}, isKept: true } },
    { third: 'depends_on: [app]' },
    { third: `${PLAIN}, restart: "no"` },
    { later: [UNHEALTHY, task('ready')] },
  ],
  timeout: [
    { app: `${PLAIN}, restart: "no"` },
    { app: `${PLAIN}, restart: "on-failure:3"` },
    { app: `${PLAIN}, deploy: {mode: replicated-job}` },
    { decision: { present: {} } },
    { decision: { present: {} }, tasks: [UNHEALTHY, { ...UNHEALTHY, Slot: 2 }, STARTED] },
    { third: needs('app', 'completed_successfully') },
    { third: needs('app', 'healthy') },
    { third: 'depends_on: [app], restart: "no"' },
  ],
  never: [
    { app: needs('db', 'healthy') },
    { app: needs('db', 'healthy'), tasks: [UNHEALTHY, UNHEALTHY] },
    { app: needs('db', 'completed_successfully') },
    { tasks: [task('pending')] },
    { tasks: [task('starting', { ContainerStatus: { PID: 0 } })] },
    { tasks: [{ ...STARTED, DesiredState: 'shutdown' }] },
    { update: 'rollback_started' },
  ],
};

for (const [when, cases] of Object.entries(CASES))
  t.test(`a dependant is deployed: ${when}`, async (t) => {
    for (const one of cases) t.equal(await findRelease(one), when, JSON.stringify(one));
  });

t.test('giving up on a dependency prints one warning', async (t) => {
  const printed: string[] = [];
  for (const one of [{ later: [task('running')] }, { check: 'nc -z app 80' }, {}])
    await findRelease({ ...one, printed });
  t.equal(printed.length, 1);
  t.match(printed[0], /st_app starts before st_db is ready.*service_healthy/);
});
