import t from 'tap';
import { deriveMemberKey } from '../../src/model/cluster-members.ts';
import { NAMESPACE_LABEL } from '../../src/model/service-model.ts';
import { serviceSpec } from '../control/store/core/commands.ts';

/** Takes `STACK_NAME IMAGE [CHECK [PROGRAM]]`. */
function specOf(text: string) {
  const [name = '', image = '', check, ...args] = text.split(' ');
  return serviceSpec(name, {
    labels: { [NAMESPACE_LABEL]: name.split('_')[0] ?? '' },
    task: { container: { image, args, ...(check && { health: { test: check.split(',') } }) } },
  });
}

t.test('members share a stack, a program, and a health check or a numbered name', async (t) => {
  for (const [a, b, expected] of [
    ['s_minio1 minio/minio:1 CMD', 's_minio2 quay.io/minio/minio:2@sha256:ab CMD', true],
    ['s_east etcd CMD', 's_west etcd CMD-SHELL', true],
    ['s_es-9 es', 's_es-10 es', true],
    ['s_db1 shoal.invalid/s_db1:ab CMD', 's_db2 shoal.invalid/s_db2:cd CMD', true],
    ['s_a host CMD redis-server', 's_b host CMD redis-server', true],
    ['s_a host CMD redis-server', 's_b host CMD nginx', false],
    [
      's_east etcd CMD,etcdctl,east etcd --name east',
      's_west etcd CMD,etcdctl etcd --name west',
      true,
    ],
    ['s_db1 maria CMD --wsrep-new-cluster', 's_db2 maria CMD', true],
    ['s_web app CMD,curl', 's_worker app CMD,pgrep', false],
    ['s_web airflow CMD,curl webserver', 's_plan airflow CMD,curl scheduler', false],
    [
      's_a app CMD /bin/sh -ec bundle exec puma',
      's_b app CMD /bin/sh -ec bundle exec sidekiq',
      false,
    ],
    ['s_minio1 minio CMD', 's_proxy1 nginx CMD', false],
    ['s1_db postgres', 's2_db postgres', false],
    ['s_db postgres CMD', 's_migrate postgres', false],
    ['s_web app NONE', 's_worker app NONE', false],
    ['s2_web app', 's2_worker app', false],
  ] as const) {
    const [first, second] = [a, b].map((text) => deriveMemberKey(specOf(text)));
    t.equal(first !== undefined && first === second, expected, `${a}; ${b}`);
  }
  t.equal(deriveMemberKey({ ...specOf('s_db1 db CMD'), mode: { kind: 'global-job' } }), undefined);
});
