import t from 'tap';
import { isSystemPath, RELABEL_LIST } from '../../../src/model/relabel.ts';
import type { ContainerSpec } from '../../../src/model/service-model.ts';
import type { TaskId } from '../../../src/model/swarm-model.ts';
import type { RuntimeTask } from '../../../src/runtime/core/runtime.ts';
import {
  listPrivateSources,
  planRelabelling,
} from '../../../src/runtime/engine/io/relabel-plan.ts';
import { fc } from '../../support/properties.ts';

const taskOf = (label: string, more: Partial<ContainerSpec> = {}, service = 'db'): RuntimeTask => ({
  id: 'id' as TaskId,
  name: `${service}.1.id`,
  labels: { 'com.docker.swarm.service.name': service },
  container: {
    image: 'x',
    labels: { 'shoal.relabel': label },
    mounts: [
      { type: 'bind', source: '/srv/a', target: '/a' },
      { type: 'bind', source: '/srv/b', target: '/b' },
      { type: 'volume', source: 'v', target: '/v' },
    ],
    ...more,
  },
  secrets: new Map(),
  configs: new Map(),
  network: 'isolated',
  hosts: [],
});
const levelOf = (task: RuntimeTask) => planRelabelling(task).sources[0]?.level;

t.test('relabels only the listed bind mounts of a confined task', async (t) => {
  const task = taskOf('/a:z,/v:Z,/missing:Z');
  t.strictSame(planRelabelling(task), { task, sources: [{ path: '/srv/a', level: undefined }] });
  for (const other of [
    taskOf('/a'),
    taskOf('/a:Z', { labels: {} }),
    taskOf('/a:Z', { privileges: { SELinuxContext: { Disable: true } } }),
    { ...taskOf('/a:Z'), isPrivileged: true },
  ])
    t.strictSame(planRelabelling(other), { task: other, sources: [] });
});

t.test(':Z gives the files and all tasks of a service one level', async (t) => {
  const task = taskOf('/a:Z', { privileges: { NoNewPrivileges: true, SELinuxContext: null } });
  const Level = levelOf(task);
  t.strictSame(planRelabelling(task).task.container.privileges, {
    NoNewPrivileges: true,
    SELinuxContext: { Level },
  });
  t.equal(levelOf({ ...task, id: 'next' as TaskId, name: 'db.2.next' }), Level);
  t.not(levelOf(taskOf('/a:Z', {}, 'web')), Level);
  t.equal(levelOf(taskOf('/a:Z', { privileges: { SELinuxContext: { Level: 's0:c7' } } })), 's0:c7');
  await fc.assert(
    fc.property(fc.string(), (name) => {
      const [, low, high] =
        /^s0:c(\d+),c(\d+)$/.exec(levelOf(taskOf('/a:Z', {}, name)) ?? '') ?? [];
      return Number(low) < Number(high) && Number(high) < 1024;
    }),
  );
});

t.test('a created container tells which sources to relabel at its start', async (t) => {
  const container = {
    ProcessLabel: 'system_u:system_r:container_t:s0:c1,c2',
    Config: { Labels: { 'shoal.relabel': '/a/:Z,/b:z,/v:Z' } },
    HostConfig: { Privileged: false },
    Mounts: [
      { Type: 'bind', Source: '/srv/a', Destination: '/a' },
      { Type: 'bind', Source: '/srv/b', Destination: '/b' },
      { Type: 'bind', Source: '/srv/c', Destination: '/c' },
      { Type: 'volume', Source: '/var/v', Destination: '/v' },
    ],
  };
  t.strictSame(listPrivateSources(container), [{ path: '/srv/a', level: 's0:c1,c2' }]);
  for (const change of [
    { ProcessLabel: '' },
    { HostConfig: { Privileged: true } },
    { Config: { Labels: {} } },
  ])
    t.strictSame(listPrivateSources({ ...container, ...change }), []);
});

t.test("tells system paths from users' directories", async (t) => {
  const system = `/ /etc /etc/ssh /usr/share/x /home /home/ann /home/ann/ /home/ann/.ssh /root /root/.ssh/id /srv /tmp
    /var /var/lib /var/log /var/home/ann /var/lib/docker/volumes /var/lib/shoal /var/run/docker.sock /run/shoal /dev/sda`;
  const own = `/data /etcd /srv/db /opt/app /home/ann/app /root/app /var/www /var/lib/app /var/lib/docker-app
    /var/log/app /var/home/ann/app /mnt/disk /tmp/x`;
  for (const path of system.split(/\s+/)) t.ok(isSystemPath(path), path);
  for (const path of own.split(/\s+/)) t.notOk(isSystemPath(path), path);
});

t.test('the label yields only entries that it contains', async (t) => {
  t.strictSame([...(RELABEL_LIST.parse('/a:b:z, /c:Z') ?? [])].flat(), ['/a:b', 'z', '/c', 'Z']);
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom('/a', ':z', ':Z', ',', ':', ' ') }), (text) =>
      [...(RELABEL_LIST.parse(text) ?? [])].every((entry) => text.includes(entry.join(':'))),
    ),
  );
});
