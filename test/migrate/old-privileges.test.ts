import t from 'tap';
import { withDefaultPrivileges } from '../../src/control/dispatch/core/task-privileges.ts';
import { convertRow } from '../../src/migrate/store-rows.ts';
import type { Release } from '../../src/model/releases.ts';
import type { ContainerSpec, ServiceSpec } from '../../src/model/service-model.ts';
import type { Labels } from '../../src/model/swarm-model.ts';
import { compareVersions } from '../../src/model/updates/outdated.ts';
import { taskOf } from '../control/orchestrate/objects.ts';
import { buildService } from '../control/orchestrate/sketches.ts';

const LABEL = 'shoal.docker-socket';
const bind = (source: string, readOnly: boolean) =>
  ({ type: 'bind', source, target: source, readOnly }) as const;
const [READ, WRITE] = [bind('/var/run/docker.sock', true), bind('/run/shoal/docker.sock', false)];

/** A container and its service's labels; then the user and the role that a new task gets, and one of 0.9. */
const CASES: readonly (readonly [ContainerSpec, Labels, string, string])[] = [
  [{ image: 'host' }, {}, '65534:65534 -', 'root -'],
  [{ image: 'docker.io/library/host:2', user: '' }, {}, '65534:65534 -', 'root -'],
  [{ image: 'host', user: 'root' }, {}, 'root -', 'root -'],
  [{ image: 'host', user: 'www' }, {}, 'www -', 'www -'],
  [{ image: 'hostel' }, {}, '- -', '- -'],
  [{ image: 'a', mounts: [READ] }, {}, '- viewer', '- agent'],
  [{ image: 'a', mounts: [bind('//run/x/../docker.sock/', true)] }, {}, '- viewer', '- agent'],
  [{ image: 'a', mounts: [READ, bind('/run/php.sock', false)] }, {}, '- viewer', '- agent'],
  [{ image: 'a', mounts: [READ] }, { [LABEL]: 'veiwer' }, '- viewer', '- agent'],
  [{ image: 'a', mounts: [READ] }, { [LABEL]: 'agent' }, '- agent', '- agent'],
  [{ image: 'a', mounts: [READ] }, { [LABEL]: 'deployer' }, '- deployer', '- deployer'],
  [{ image: 'a', mounts: [READ, WRITE] }, {}, '- -', '- -'],
  [{ image: 'a', mounts: [bind('/run/mysqld.sock', true)] }, {}, '- -', '- -'],
  [{ image: 'host', mounts: [READ] }, {}, '65534:65534 viewer', 'root agent'],
];

const describe = ({ user }: ContainerSpec, labels: Labels) =>
  `${user ?? '-'} ${labels[LABEL] ?? '-'}`;
const describeSpec = (spec: ServiceSpec | undefined) =>
  spec && describe(spec.task.container, spec.labels);

for (const [container, labels, fresh, kept] of CASES)
  t.test(`${JSON.stringify([container, labels])}`, async (t) => {
    const task = { ...taskOf('t'), spec: { container }, serviceLabels: labels };
    const assigned = withDefaultPrivileges(task);
    t.equal(describe(assigned.spec.container, assigned.serviceLabels), fresh, 'a new task');
    t.equal(assigned.hasDefaultUser ?? false, fresh.startsWith('65534'));
    t.equal(withDefaultPrivileges(task).spec, assigned.spec, 'is not sent again');

    const converted = convertRow('task', task);
    const old = withDefaultPrivileges(converted);
    t.equal(describe(old.spec.container, old.serviceLabels), kept, 'a stored task');

    const row = buildService({});
    const spec = { ...row.spec, labels, task: { container } };
    const service = convertRow('service', { ...row, spec, previousSpec: spec });
    t.strictSame([service.spec, service.previousSpec].map(describeSpec), [kept, kept]);
    const compareWith = ({ task: wanted, labels: serviceLabels }: ServiceSpec) =>
      compareVersions(converted, { spec: wanted, serviceLabels, ports: task.ports });
    t.equal(compareWith(service.spec), 'none', 'the upgrade replaces no task');
    t.equal(compareWith(spec), fresh === kept ? 'none' : 'task', 'its next deployment');

    const chars = JSON.stringify(spec).length;
    const releases = [{ number: 1, services: [{ spec, chars }] } as unknown as Release];
    const stack = convertRow('stack', { name: 's', version: 1, releases, chars });
    const released = stack.releases[0]?.services[0]?.spec;
    t.equal(describeSpec(released), kept, 'a release');
    t.equal(stack.chars, JSON.stringify(released).length);
    t.equal(convertRow('stack', stack), stack);
  });
