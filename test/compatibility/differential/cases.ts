/** All cases of the differential test. They state no expectations: those are recorded from the newest release. */
import {
  type Case,
  deploy,
  deployStack,
  observe,
  PINNED_PORT,
  PINNED_SITE,
  PORT,
  print,
  SITE,
  sh,
  start,
  toCases,
  toService,
  withDeploy,
  withLabels,
} from './script.ts';
import { UPDATE_CASES } from './update-cases.ts';

const scale = (replicas: number) => sh(`shoal service scale $WEB=${replicas}`);
const REMOVE = sh('shoal stack rm --detach=false $STACK');
const PRINT_DEFAULTS = print(
  "shoal service inspect -f '{{.Spec.UpdateConfig.Order}} {{.Spec.UpdateConfig.FailureAction}}' $WEB",
);

const migrateAndDeploy = (version: number, program: string) =>
  deployStack(`v${version} after the job '${program}'`, {
    job: { image: 'host', command: [program], restart: 'no' },
    web: toService(
      { ...PORT, keys: { depends_on: { job: { condition: 'service_completed_successfully' } } } },
      version,
    ),
  });

/** It runs long enough to be seen running, and ends within the monitor period. */
const deployOneOff = (version: number) =>
  deployStack(`v${version} of a one-off service`, {
    web: {
      image: 'host',
      command: ['sh', '-c', `sleep 3; echo ${version}`],
      deploy: { restart_policy: { condition: 'on-failure' }, update_config: { monitor: '10s' } },
    },
  });

const STACK_CASES = toCases({
  'first-crash': [deploy(SITE, 1, 'crash'), observe()],
  'first-500': [deploy(SITE, 1, 500), observe()],
  'always-404': [deploy(SITE, 1, 404), observe(), deploy(SITE, 2, 404), observe()],
  unchanged: [...start(SITE), ...start(SITE), PRINT_DEFAULTS],
  'failed-job': [migrateAndDeploy(1, 'true'), observe(), migrateAndDeploy(2, 'false'), observe()],
  'repeated-job': [
    deployOneOff(1),
    deployOneOff(2),
    print(
      "sleep 15; shoal service inspect -f '{{.UpdateStatus.State}} {{.UpdateStatus.Verdict.State}}' $WEB",
    ),
  ],
  'glob-without-label': [
    deploy(
      withDeploy(PORT, { placement: { constraints: ['node.labels.site==*'] } }),
      1,
      'good',
      'detach',
    ),
    observe(),
  ],
  'hostname-paths': [
    deployStack('v1 at / and v2 at /api', {
      web: toService(SITE, 1),
      api: toService(withLabels(SITE, { 'shoal.http.path': '/api' }), 2),
    }),
    observe(),
    observe('api', '/api/users'),
  ],
  'hostname-conflict': [
    ...start(SITE),
    deployStack('two services with one hostname', {
      web: toService(SITE, 2),
      api: toService(SITE, 2),
    }),
    observe(),
  ],
  'hostname-allow-from': start(withLabels(SITE, { 'shoal.allow-from': '192.0.2.0/24' })),
  'pin-survives-removal': [
    ...start(PINNED_SITE),
    PRINT_DEFAULTS,
    REMOVE,
    deploy(PINNED_SITE, 2),
    observe(),
  ],
  'pin-other-volume': [
    ...start(PINNED_PORT),
    deploy({ ...PINNED_PORT, volume: 'other' }, 2),
    observe(),
    deploy(PINNED_PORT, 3),
    observe(),
  ],
  'pin-second-replica': [
    ...start(PINNED_PORT),
    sh('shoal service scale --detach $WEB=2'),
    observe(),
  ],
  'pin-added-later': [...start({ ...PORT, volume: 'data' }), deploy(PINNED_PORT, 2), observe()],
  'scale-up-and-down': [...start(PORT), scale(3), observe(), scale(0), observe()],
  'scale-then-deploy': [...start(SITE), scale(2), deploy(SITE, 2), observe()],
});

/** The laptop remembers the lab's swarm. Each command prints `node1` if it has reached that swarm. */
const listNodes = (variables: string, flags = '') =>
  print(
    ['laptop', variables, 'shoal', flags, "node ls --format '{{.Hostname}}'"]
      .filter(Boolean)
      .join(' '),
  );
const useContext = (socket: string) =>
  sh(
    `laptop docker context create other --docker host=unix://${socket} && laptop docker context use other`,
  );

const CONNECTION_CASES = toCases({
  'connect-remembered': [listNodes('')],
  'connect-explicit': [
    listNodes('DOCKER_HOST=unix://$AGENT'),
    listNodes('SHOAL_HOST=ssh://root@lab.invalid$AGENT'),
  ],
  'connect-precedence': [
    listNodes('SHOAL_HOST=unix://$AGENT DOCKER_HOST=unix://$DEAD'),
    listNodes('SHOAL_SOCKET=$DEAD', '-H unix://$AGENT'),
  ],
  'connect-dead-address': [
    listNodes('SHOAL_HOST=unix://$DEAD'),
    listNodes('', '-H unix://$DEAD'),
    listNodes('DOCKER_HOST=tcp://127.0.0.1:1'),
    listNodes('DOCKER_CONTEXT=missing'),
  ],
  'connect-dead-tunnel': [
    ...start(PORT),
    sh('laptop DOCKER_HOST=unix://$DEAD shoal stack rm $STACK'),
    observe(),
  ],
  'connect-dead-context': [useContext('$DEAD'), listNodes(''), listNodes('DOCKER_CONTEXT=other')],
  'connect-running-engine': [
    listNodes('DOCKER_HOST=unix://$ENGINE'),
    useContext('$ENGINE'),
    listNodes(''),
  ],
  'connect-stopped-engine': [
    listNodes('DOCKER_HOST=unix:///var/run/docker.sock'),
    useContext('$HOME/.docker/desktop/docker.sock'),
    listNodes(''),
  ],
});

const setAvailability = (node: string, value: string) =>
  sh(`shoal node update --availability ${value} ${node}`);
const startOnNode2 = (app: typeof PORT) => [
  setAvailability('node1', 'pause'),
  ...start(app),
  setAvailability('node1', 'active'),
];
const DRAIN_AND_RETURN = [
  setAvailability('node2', 'drain'),
  observe(),
  setAvailability('node2', 'active'),
  observe(),
];
const LARGE = withDeploy(PINNED_PORT, {
  placement: { constraints: ['node.hostname==node1'] },
  resources: { reservations: { cpus: '$MOST_CPUS' } },
});

const EXCLUSIVE_CASES = toCases({
  'drain-replicated': [...startOnNode2(PORT), ...DRAIN_AND_RETURN],
  'drain-global': [...start(withDeploy(PORT, { mode: 'global' })), ...DRAIN_AND_RETURN],
  'drain-pinned': [...startOnNode2(PINNED_PORT), ...DRAIN_AND_RETURN],
  'pin-move': [
    ...startOnNode2(PINNED_PORT),
    scale(0),
    sh('shoal volume move $WEB.1 node1'),
    deploy(withDeploy(PINNED_PORT, { replicas: 1 }), 2),
    observe(),
  ],
  'pin-stopped-reservation': [
    ...start(LARGE),
    scale(0),
    deployStack(
      'a successor',
      { next: toService({ ...LARGE, volume: 'other', keys: { ports: ['80'] } }, 2) },
      'detach',
    ),
    observe('next'),
  ],
  'gameday-without-port': [
    deploy({}, 1),
    {
      ...sh('sed "s/SERVICE/$WEB/" >day.yaml && shoal gameday day.yaml'),
      title: 'shoal gameday',
      input: JSON.stringify({
        load: { service: 'SERVICE', rate: 2, timeout: '10s' },
        steps: [{ wait: '2s' }],
        expect: ['requests.total > 0', 'tasks.replaced == 0'],
      }),
    },
  ],
}).map((one) => ({ ...one, isExclusive: true }));

export const CASES: readonly Case[] = [
  ...UPDATE_CASES,
  ...STACK_CASES,
  ...CONNECTION_CASES,
  ...EXCLUSIVE_CASES,
];

/** CI's cases. They need one node, wait for no long timeout, and have no timer that a slow machine could miss. */
export const SAMPLE: readonly string[] = [
  'site-500',
  'site-crash',
  'site-401',
  'volume-good',
  'site-timeout-10s-silent',
  'site-timeout-off-503',
  'scale-up-and-down',
  'connect-dead-tunnel',
  'connect-precedence',
  'connect-running-engine',
];
