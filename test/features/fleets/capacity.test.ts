/** What a rollout needs of the swarm's limits and addresses, and what the store says that it has. */
import t from 'tap';
import { describeRoom } from '../../../src/control/store/index.ts';
import { checkFleetCapacity } from '../../../src/features/fleets/cli/capacity.ts';
import type { SwarmRoom } from '../../../src/model/swarm-room.ts';
import { INGRESS, portOf, publishing, SeededStore } from '../../control/store/core/seeded-store.ts';
import { clusterCreate } from '../../control/support.ts';

const PARALLEL = 2;
const WEB = { EndpointSpec: { Ports: [{ TargetPort: 80 }] } };
const SYNC = { TaskTemplate: { Networks: [{ Target: 'central' }] } };

const specOf = (more: object, Replicas = 1) => ({
  TaskTemplate: {},
  Mode: { Replicated: { Replicas } },
  ...more,
});

interface SiteOptions {
  readonly spec?: object;
  readonly present?: object;
  readonly status?: object;
  readonly more?: object;
}

const siteOf = ({ spec = specOf({}), present, status, more }: SiteOptions) => ({
  status: { nodes: ['a', 'b', 'c'], offlineNodes: [], isHeld: false, ...status },
  deployment: {
    hasChanges: true,
    services: [{ spec, present: present && { Spec: present } }],
    ...{ pruned: [], newNetworks: [], blobs: [] },
    ...more,
  },
});

/** Each resource has `free` left. */
function roomOf(free: number, limit = 1000): SwarmRoom {
  const [usage, limited] = [free, limit].map((count) => ({ used: 7, total: 7 + count }));
  const names = ['services', 'replicas', 'networks', 'secrets', 'configs'];
  return {
    limits: Object.fromEntries(names.map((name) => [name, limited])),
    pool: { ...usage, blocks: ['10.0.0.0/20'], prefix: 24 },
    networks: [
      { ...usage, id: 'i', name: 'ingress', isIngress: true },
      { ...usage, id: 'c', name: 'central', isIngress: false },
    ],
  } as never;
}

const check = (room: SwarmRoom, options: SiteOptions) =>
  checkFleetCapacity(room, Array(10).fill(siteOf(options)), PARALLEL);

t.test('ten sites are refused with one address or subnet too few', async (t) => {
  const network = (body: object) => ({ more: { newNetworks: [{ body }] } });
  const onShared = specOf({ TaskTemplate: { Networks: [{ Target: 'c' }] } });
  const cases: readonly (readonly [SiteOptions, number, RegExp])[] = [
    [{ spec: specOf(WEB) }, 22, /ingress has 28 addresses, and needs 29 .*--ingress --subnet/],
    [{ spec: specOf(WEB, 3) }, 46, /40 more for the sites, and 6 during updates/],
    [{ spec: specOf({ ...WEB, Mode: { Global: {} } }) }, 46, /40 more/],
    [{ spec: specOf(WEB), status: { offlineNodes: ['a'] } }, 30, /10 during updates/],
    [{ spec: specOf(SYNC) }, 22, /network central has .*create a network/],
    [{ spec: specOf({ ...SYNC, EndpointSpec: { Mode: 'dnsrr' } }) }, 12, /10 more/],
    [{ spec: specOf(SYNC, 2), present: onShared }, 14, /10 more/],
    [network({}), 10, /pool 10.0.0.0\/20 has 9 free subnets of \/24, and the sites need 10/],
    [network({ IPAM: { Config: [{ Subnet: 'fd00::/64' }] } }), 10, /the sites need 10/],
  ];
  for (const [options, needed, message] of cases) {
    t.strictSame(check(roomOf(needed), options), []);
    t.throws(() => check(roomOf(needed - 1), options), { message });
  }
});

t.test("ten sites are refused if they exceed a swarm's limit", async (t) => {
  const present = specOf({});
  const blob = (kind: string) => ({ present, more: { blobs: [{ kind }, { kind, match: {} }] } });
  const cases = {
    services: { spec: specOf({}, 0) },
    replicas: { spec: specOf({}, 2), present },
    networks: { present, more: { newNetworks: [{ body: {} }] } },
    secrets: blob('secrets'),
    configs: blob('configs'),
  };
  for (const [what, options] of Object.entries(cases)) {
    t.strictSame(check(roomOf(100, 10), options), []);
    const message = new RegExp(`at most 16 ${what}, and the sites would add 10 to the 7`);
    t.throws(() => check(roomOf(100, 9), options), { message });
  }
});

t.test('a full swarm accepts what needs no more room', async (t) => {
  const web = specOf(WEB);
  const hostPort = { EndpointSpec: { Ports: [{ PublishMode: 'host' }] } };
  const ownSubnet = [{ body: { IPAM: { Config: [{ Subnet: '10.9.0.0/24' }] } } }];
  for (const options of [
    { spec: specOf(hostPort) },
    { spec: web, status: { isHeld: true } },
    { spec: web, present: web, more: { hasChanges: false } },
    { more: { newNetworks: ownSubnet } },
  ])
    t.strictSame(check(roomOf(0), options), []);
  for (const options of [{ present: web }, { more: { pruned: [{ Spec: web }] } }])
    t.match(check(roomOf(0, 0), { spec: web, ...options }).join(), /0 more .* 2 during updates/);
});

t.test('the store counts the subnets that it can still allocate', async (t) => {
  const store = new SeededStore(clusterCreate(['10.0.0.0/21', '10.1.0.0/24']));
  store.network('ingress', INGRESS);
  store.service('web', publishing(portOf(80, 80)));
  for (const subnet of ['10.0.2.0/23', '10.0.4.0/26', '10.0.4.64/26', '10.1.0.0/16', '10.2.0.0/24'])
    store.network(`n${store.state.version}`, { ipam: [{ subnet }] });
  const { pool, networks, limits } = describeRoom(store.state);
  t.hasStrict(networks[0], { name: 'ingress', isIngress: true, used: 1, total: 253 });
  t.strictSame([limits.services.used, limits.replicas.used, limits.networks.used], [1, 1, 6]);
  t.equal(pool.total - pool.used, 4);
  for (let n = 0; n < 4; n++) store.network(`free${n}`);
  t.throws(() => store.network('more'), { code: 'SWARM_EXHAUSTED' });
});
