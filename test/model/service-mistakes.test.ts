/** Walks the whole label table: whatever has no effect on a service is refused, and the same label passes where it has one. */
import t from 'tap';
import { IMPORT_PENDING_LABEL } from '../../src/model/import-pin.ts';
import { LABEL_NAMES, LABELS, type Label, type LabelName } from '../../src/model/labels.ts';
import { listServiceMistakes, serviceLabelRefusal } from '../../src/model/service-mistakes.ts';
import type { Mount, PortConfig, ServiceSpec } from '../../src/model/service-model.ts';
import type { Labels, NetworkId } from '../../src/model/swarm-model.ts';

interface Parts {
  readonly labels?: Labels;
  readonly ofContainer?: Labels;
  readonly mounts?: readonly Mount[];
  readonly port?: PortConfig['publishMode'];
  readonly network?: string;
  readonly isJob?: true;
}

function specOf({ labels = {}, ofContainer = {}, mounts = [], ...rest }: Parts): ServiceSpec {
  const { port: publishMode, network, isJob } = rest;
  return {
    name: 'web',
    labels,
    mode: isJob ? { kind: 'global-job' } : { kind: 'replicated', replicas: 1 },
    task: {
      container: { image: 'web', labels: ofContainer, mounts },
      ...(network && { networks: [{ target: network as NetworkId }] }),
    },
    ...(publishMode && {
      endpoint: { mode: 'vip', ports: [{ protocol: 'tcp', targetPort: 80, publishMode }] },
    }),
  };
}

const bind = (source: string, target = source): Mount => ({ type: 'bind', source, target });
const having = (labels: Labels, more: Parts = {}): Parts => ({ labels, ...more });

const PORT: Parts = { port: 'ingress' };
const SITE = having({ 'shoal.http.host': 'a.example' });
const CHECKED = having({ 'shoal.check': 'http' }, PORT);
const SCHEDULED = having({ 'shoal.schedule': '@daily' }, { isJob: true });
const DATA: Parts = { mounts: [{ type: 'volume', source: 'db', target: '/data' }] };
const SOCKET: Parts = { mounts: [bind('/var/run/docker.sock')] };
const ON_HOST: Parts = { network: 'host' };

/** A value other than the default, a service on which it has an effect, and services on which it has none. */
type Row = readonly [value: string, effective?: Parts, ...ineffective: Parts[]];

const ROWS: { readonly [Name in LabelName]?: Row } = {
  'shoal.balance': ['lc'],
  'shoal.balance.weights': ['9=2', having({ 'shoal.balance': 'wrr' }), {}],
  'shoal.affinity': ['client-ip'],
  'shoal.affinity.lifetime': ['1h', having({ 'shoal.affinity': 'client-ip' }), {}],
  'shoal.locality': ['prefer-local'],
  'shoal.locality.overflow': ['5', having({ 'shoal.locality': 'prefer-local' }), {}],
  'shoal.slow-start': ['1m'],
  'shoal.drain': ['1s'],
  'shoal.client-address': ['proxy-v2', PORT, {}, { port: 'host' }],
  'shoal.outlier': ['off'],
  'shoal.outlier.failures': ['2'],
  'shoal.outlier.slow': ['3'],
  'shoal.outlier.ejection': ['1m'],
  'shoal.outlier.ceiling': ['10%'],
  'shoal.ready-timeout': ['10m'],
  'shoal.check': ['tcp', PORT, {}, { port: 'host' }],
  'shoal.check.port': ['81', having({ 'shoal.check': 'tcp' }), PORT],
  'shoal.check.path': ['/up', CHECKED, PORT, having({ 'shoal.check': 'tcp' }, PORT)],
  'shoal.check.status': ['204', CHECKED, PORT],
  'shoal.check.interval': ['1s', CHECKED, PORT],
  'shoal.check.timeout': ['1s', CHECKED, PORT],
  'shoal.check.fall': ['1', CHECKED, PORT],
  'shoal.check.rise': ['1', CHECKED, PORT],
  'shoal.allow-from': ['10.0.0.0/8', SITE, {}, ON_HOST, { ...ON_HOST, port: 'host' }],
  'shoal.bind': ['eth9', { port: 'host' }, {}, SITE, { ...ON_HOST, port: 'host' }],
  'shoal.address': ['192.0.2.9', PORT],
  'shoal.address.mode': ['routed', having({ 'shoal.address': '192.0.2.9' }, PORT), PORT],
  'shoal.vip': ['10.0.0.9'],
  'shoal.connections-max': ['9', PORT, {}, SITE],
  'shoal.rate': ['9/s', { ...SITE, ...PORT }, {}, SITE],
  'shoal.http.host': ['a.example'],
  'shoal.http.port': ['81', having({ 'shoal.check': 'http' }), PORT],
  'shoal.http.protocol': ['h2c', SITE, PORT],
  'shoal.http.port-by-name': ['a.example=81', SITE, PORT],
  'shoal.http.path': ['/a', SITE, PORT],
  'shoal.http.redirect': ['b.example', SITE, PORT],
  'shoal.http.auth': ['users', SITE, {}, PORT],
  'shoal.http.trusted-proxies': ['10.0.0.0/8', SITE, PORT],
  'shoal.http.certificate': ['none', SITE, PORT],
  'shoal.http.proxy': ['true', PORT],
  // A source may be deployed later, and until then the rule admits nobody.
  'shoal.accept': ['stack:later', {}, ON_HOST],
  'shoal.reach': ['none', {}, ON_HOST],
  'shoal.policy': ['enforce', {}, ON_HOST],
  'shoal.devices': ['/dev/fuse'],
  'shoal.gpus': ['1'],
  'shoal.gpus.kind': ['a.com/tpu', { ofContainer: { 'shoal.gpus': '1' } }, {}],
  'shoal.privileged': ['true'],
  'shoal.relabel': ['/data:Z', { mounts: [bind('/srv/a', '/data')] }, DATA],
  'shoal.shm-size': ['1g'],
  'shoal.schedule': ['@daily', { isJob: true }, {}],
  'shoal.schedule.timezone': ['Europe/Paris', SCHEDULED, { isJob: true }],
  'shoal.schedule.overlap': ['skip', SCHEDULED, { isJob: true }],
  'shoal.schedule.deadline': ['1m', SCHEDULED, { isJob: true }],
  'shoal.strategy': ['binpack'],
  'shoal.volumes': ['pinned'],
  'shoal.volumes.shared-with': ['later', DATA, {}],
  'shoal.backup.dump': ['dump', DATA, {}, having({ 'shoal.volumes': 'free' }, DATA)],
  'shoal.backup.restore': ['load'],
  'shoal.backup.files': ['/data/uploads', DATA, { mounts: [bind('/srv/a')] }],
  'shoal.backup.in-place': ['/data', DATA, {}, { mounts: [bind('/srv/a', '/date')] }],
  'shoal.backup.exclude': ['/data', DATA, {}, { mounts: [bind('/data', '/mnt')] }],
  'shoal.docker-socket': ['viewer', SOCKET, {}, { mounts: [bind('/var/run')] }],
  'shoal.cluster': ['db'],
  'shoal.site': ['shop=a'],
  'shoal.replace-after': ['never'],
  'shoal.on-return': ['keep-original'],
  'shoal.egress': ['failover'],
};

const TABLE = LABEL_NAMES.map((name) => ({ name, ...(LABELS[name] as Label) }));
const OF_SERVICES = TABLE.filter(
  ({ scopes, isInternal }) => !isInternal && ['service', 'container'].includes(scopes[0] ?? ''),
);

function withLabel(parts: Parts, isOfContainer: boolean, key: string, value: string): ServiceSpec {
  const field = isOfContainer ? 'ofContainer' : 'labels';
  return specOf({ ...parts, [field]: { ...parts[field], [key]: value } });
}

t.test('each label of a service or a container has a row', async (t) => {
  t.strictSame(Object.keys(ROWS).sort(), OF_SERVICES.map(({ name }) => name).sort());
});

for (const { name, scopes, syntax } of OF_SERVICES)
  t.test(name, async (t) => {
    const [value, effective = {}, ...ineffective] = ROWS[name] ?? [''];
    const isOfContainer = scopes.includes('container');
    const good = withLabel(effective, isOfContainer, name, value);
    t.equal(serviceLabelRefusal(good), undefined, 'passes where it has an effect');
    const twice = { ...effective, labels: { ...good.labels, [name]: value } };
    t.equal(serviceLabelRefusal(withLabel(twice, true, name, value)), undefined, 'in both places');

    const volume = { type: 'volume', target: '/v', volume: { labels: { [name]: value } } } as const;
    const invalid = syntax.parse('?') === undefined ? '?' : '';
    const mistakes: [ServiceSpec, string][] = [
      [withLabel(effective, !isOfContainer, name, value), `label ${name} has no effect on a`],
      [specOf({ mounts: [volume] }), `label ${name} has no effect on a volume`],
      [withLabel(effective, isOfContainer, name.toUpperCase(), value), `did you mean ${name} (`],
      [withLabel(effective, isOfContainer, name, invalid), 'is not valid'],
      ...ineffective.map((parts): [ServiceSpec, string] => [
        withLabel(parts, isOfContainer, name, value),
        `label ${name}`,
      ]),
    ];
    for (const [spec, text] of mistakes) {
      t.match(serviceLabelRefusal(spec), text);
      t.match(serviceLabelRefusal(spec, [specOf({})]), text, 'also in an update');
      t.equal(serviceLabelRefusal(spec, [spec]), undefined, 'a stored one blocks nothing');
      t.ok(
        listServiceMistakes(spec).some((one) => one.describe().includes(text)),
        'but it is listed',
      );
    }
  });

t.test('the labels of other objects are refused, and internal ones pass', async (t) => {
  for (const { name, scopes, isInternal, syntax } of TABLE) {
    const value = ['1', '1s', 'db:started'].find((one) => syntax.parse(one) !== undefined) ?? '';
    const refusal = serviceLabelRefusal(specOf({ labels: { [name]: value } }));
    if (!scopes.includes('service')) t.match(refusal, `${name} has no effect on a service`);
    else if (isInternal) t.equal(refusal, undefined, name);
  }
});

t.test('an update may leave a label idle, but must not defeat it', async (t) => {
  const change = (labels: Labels, before: Parts, after: Parts) =>
    serviceLabelRefusal(specOf({ ...after, labels: { ...after.labels, ...labels } }), [
      specOf({ ...before, labels: { ...before.labels, ...labels } }),
    ]);
  t.equal(change({ 'shoal.allow-from': '10.0.0.0/8' }, PORT, {}), undefined);
  t.equal(change({ 'shoal.docker-socket': 'viewer' }, SOCKET, {}), undefined);
  t.equal(change({ 'shoal.check.path': '/up' }, CHECKED, PORT), undefined);
  t.match(change({ 'shoal.accept': 'api' }, {}, ON_HOST), 'no effect on the network host');
  t.match(change({ 'shoal.http.auth': 'users' }, SITE, PORT), 'protects only host names');
  t.match(change({ 'shoal.rate': '1/s' }, PORT, SITE), 'no effect on a host name');
  t.match(change({ 'shoal.backup.files': '/data' }, DATA, {}), 'matches no mount');
  const ofContainer = { 'shoal.accept': 'api' };
  t.match(
    serviceLabelRefusal(specOf({ ofContainer }), [specOf({ ofContainer, labels: ofContainer })]),
    'no effect on a container',
    'the copy no longer repeats a label of the service',
  );
});

t.test('unusual valid services pass', async (t) => {
  for (const parts of [
    having({ 'shoal.client-address': 'preserve', 'shoal.docker-socket': 'agent' }),
    having({ 'shoal.policy': 'off' }, ON_HOST),
    having({ 'shoal.backup.exclude': '/volume/of/the/image' }, DATA),
    having({ 'shoal.docker-socket': 'engine' }, { mounts: [bind('/var/run')] }),
    having({ 'shoal.docker-socket': 'viewer' }, { mounts: [bind('/srv/engine.sock')] }),
    having({ 'shoal.allow-from': '10.0.0.0/8', [IMPORT_PENDING_LABEL]: '{}' }),
    having({ 'com.docker.stack.image': 'a', 'traefik.http.auth': 'a', 'shop.rate': '1' }),
    { ofContainer: { 'org.opencontainers.image.title': 'shoal', 'swarm.cronjob.schedule': '' } },
  ])
    t.equal(serviceLabelRefusal(specOf(parts)), undefined, JSON.stringify(parts));
});

t.test('a refusal names every mistake, and what was probably meant', async (t) => {
  const labels = {
    'shoal.whitelist': '10.0.0.0/8',
    'shoal.cron': '@daily',
    'shoal.backup.exclude': '/dta',
    'shoal.backup.in-place': 'db',
  };
  const refusal = serviceLabelRefusal(specOf({ ...DATA, labels }));
  t.match(refusal, /mean shoal.allow-from .*mean shoal.schedule .*\/dta, .*mean \/data\?$/);
  t.match(refusal, 'shoal.backup.in-place=db is not valid');
});
