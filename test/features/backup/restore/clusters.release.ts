/** Backs up real clusters under write load, loses their data, and restores them. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { skipUnless } from '../../../support/prerequisites.ts';
import { until } from '../../../support/until.ts';
import { MEMBER_LABELS, openClusterLab } from '../support/cluster-lab.ts';
import { MINIO } from '../support/servers.ts';

const skip = skipUnless('lab', 'restic', 'etcd', 'etcdctl', 'curl', MINIO);
const timeout = 1_200_000;
const WAIT = { timeoutMs: 180_000, pollMs: 1_000 };
const SLOT = '{{.Task.Slot}}';
const S3 =
  'curl -fsS -m 20 --noproxy "*" --aws-sigv4 aws:amz:us-east-1:s3 -u minioadmin:minioadmin -H x-amz-content-sha256:UNSIGNED-PAYLOAD';

const member = (command: string, volume: string, more: object = {}, replicas = 1) => ({
  image: 'host',
  user: 'root',
  command,
  volumes: [`${volume}:/mnt`],
  deploy: { replicas, labels: MEMBER_LABELS },
  ...more,
});

function describeEtcd(prefix: string, id: string) {
  const peers = [1, 2, 3].map((n) => `${prefix}${n}=http://${prefix}${n}:2380`);
  const environment = {
    ETCD_NAME: prefix + id,
    ETCD_DATA_DIR: '/mnt/etcd',
    ETCD_LISTEN_CLIENT_URLS: 'http://0.0.0.0:2379',
    ETCD_LISTEN_PEER_URLS: 'http://0.0.0.0:2380',
    ETCD_ADVERTISE_CLIENT_URLS: `http://${prefix}${id}:2379`,
    ETCD_INITIAL_ADVERTISE_PEER_URLS: `http://${prefix}${id}:2380`,
    ETCD_INITIAL_CLUSTER: peers.join(),
  };
  return { hostname: prefix + id, environment };
}

const useEtcd = (prefix: string) => ({
  hosts: [1, 2, 3].map((n) => prefix + n),
  prepare: 'true',
  put: `etcdctl --endpoints ${prefix}1:2379 put k/$n v$n`,
  wipe: `etcdctl --endpoints ${prefix}1:2379 del --prefix k/`,
  read: (host: string) => `etcdctl --endpoints ${host}:2379 get --prefix k/ --print-value-only`,
});

const CLUSTERS = {
  replicas: {
    ...useEtcd('r'),
    names: 'replicas_r',
    services: { r: member('etcd', 'data', describeEtcd('r', SLOT), 3) },
    volumes: { data: { name: `r-${SLOT}` } },
  },
  services: {
    ...useEtcd('e'),
    names: 'services_e1 services_e2 services_e3',
    services: Object.fromEntries(
      ['1', '2', '3'].map((n) => [`e${n}`, member('etcd', `e${n}`, describeEtcd('e', n))]),
    ),
    volumes: { e1: {}, e2: {}, e3: {} },
  },
  minio: {
    hosts: ['m1', 'm4'],
    prepare: `${S3} -X PUT http://m1:9000/bucket`,
    put: `${S3} -X PUT -d v$n http://m1:9000/bucket/$n`,
    wipe: `${S3} -X DELETE -H x-minio-force-delete:true http://m1:9000/bucket`,
    read: (host: string, count: number) =>
      `${S3} -w '\\n' 'http://${host}:9000/bucket/[1-${count}]'`,
    names: 'minio',
    services: {
      m: member(
        `${MINIO} server http://m{1...4}:9000/mnt/data`,
        'data',
        {
          hostname: `m${SLOT}`,
          environment: {
            MINIO_CI_CD: '1',
            MINIO_UPDATE: 'off',
            MINIO_BROWSER: 'off',
            HOME: '/mnt',
          },
        },
        4,
      ),
    },
    volumes: { data: { name: `m-${SLOT}` } },
  },
};

t.setTimeout(3 * timeout);
for (const [name, cluster] of Object.entries(CLUSTERS))
  t.test(`${name}: every acknowledged write returns`, { skip, timeout }, async (t) => {
    const { dir, shoal, attempt, deploy } = await openClusterLab(t);
    const [acked, stop] = [join(dir, 'acked'), join(dir, 'stop')];
    writeFileSync(
      join(dir, 'writer'),
      `until ${cluster.prepare}; do sleep 1; done; n=1
       until [ -e ${stop} ]; do if ${cluster.put}; then printf . >>${acked}; n=$((n + 1)); else sleep 1; fi; done
       touch ${stop}ped; exec sleep 9999`,
    );
    const writer = { image: 'host', user: 'root', command: `sh ${dir}/writer` };
    await deploy(name, { services: { ...cluster.services, writer }, volumes: cluster.volumes });
    const countAcked = () => (existsSync(acked) ? readFileSync(acked).length : 0);
    const exec = `service exec ${name}_writer sh -ec`;
    await until('writes are acknowledged', WAIT, () => countAcked() >= 30);

    const count = countAcked();
    const saved = await shoal('backup run');
    t.comment(saved.split('\n\n')[0] ?? '');
    t.notMatch(saved, /warning/, 'the members were paused together');
    t.ok(countAcked() > count, `${countAcked() - count} writes during the backup`);
    writeFileSync(stop, '');
    await until('the writer stops', WAIT, () => existsSync(`${stop}ped`));
    await shoal(exec, cluster.wipe);
    t.notMatch((await attempt(exec, cluster.read(cluster.hosts[0] ?? '', 1))).stdout, /v1/);

    t.notMatch(await shoal(`backup restore --force ${cluster.names}`), /warning/);
    await until('the cluster accepts writes', WAIT, async () => {
      return (await attempt(exec, `n=0; ${cluster.put}`)).code === 0;
    });
    const views = new Set<string>();
    for (const host of cluster.hosts) {
      const text = await until(`${host} responds`, WAIT, async () => {
        const { code, stdout } = await attempt(exec, cluster.read(host, count));
        return code === 0 && stdout;
      });
      const values = new Set(text.split('\n'));
      const lost = Array.from({ length: count }, (_, n) => `v${n + 1}`).filter(
        (one) => !values.has(one),
      );
      t.strictSame(lost, [], `${host} has all ${count} values`);
      views.add(text);
    }
    t.equal(views.size, 1, 'the members agree');
  });
