/**
 * Chooses a seed's steps. A run has time for only a few, so it deals them from a shuffled deck of scenes, each of which
 * draws its own details. To extend the plan, add a scene.
 */
import { Prng } from '../../../src/base/prng.ts';
import type { FaultName } from './faults.ts';
import {
  type CONSOLE,
  findService,
  type Layout,
  type NodeName,
  nodesAt,
  type ServiceName,
  SHOPS,
  type Shop,
  STORES,
  siteOf,
} from './names.ts';
import { makeStep, type Step } from './step.ts';

type Pick = <const Item>(items: readonly Item[]) => Item;
type Scene = (pick: Pick) => Partial<Step>;

/** `till` is the only service at both shops, and so has the most cases. */
const AT_SHOPS: readonly ServiceName[] = ['till', 'till', 'menu', 'stock', 'kiosk', 'ledger'];
/** These lie on both sides of the 20 s after which a lost node's tasks are replaced. */
const OUTAGE_SECONDS = [8, 25, 40];

/** Draws a release, and a victim at one of its shops. */
function drawRelease(pick: Pick, service = pick(AT_SHOPS)) {
  const shop = pick(findService(service).sites) as Shop;
  const victim = pick(nodesAt(shop)) as Exclude<NodeName, typeof CONSOLE>;
  const broken = pick(['nowhere', 'nowhere', 'everywhere', shop]);
  return { service, victim, broken, action: pick(['rollback', 'rollback', 'pause']) };
}

const SCENES: Readonly<Record<string, Scene>> = {
  interruptedDownload(pick) {
    const release = drawRelease(pick);
    const hasBackup = siteOf(release.victim) === 'berlin';
    const link = pick<FaultName>(hasBackup ? ['cut-link', 'cut-fibre'] : ['cut-link']);
    const faults = [link, ...pick([[], [], ['kill-agent'], ['reboot']])];
    const timing = {
      when: 'download',
      after: pick([0, 4, 10]),
      for: pick(OUTAGE_SECONDS),
    } as const;
    return { ...release, change: 'image', faults, ...timing };
  },
  interruptedSwitch: (pick) => ({
    ...drawRelease(pick),
    faults: ['cut-link', ...pick([[], [], ['kill-agent'], ['reboot']])],
    when: 'switch',
    after: pick([0, 0, 1, 3]),
    for: pick([25, 40]),
  }),
  lateNode(pick) {
    const release = drawRelease(pick, pick(['till', 'till', 'till', 'menu']));
    const broken = pick(['nowhere', siteOf(release.victim)]);
    const faults = [pick(['days-off', 'days-off', 'cut-link'])];
    const step = { ...release, broken, faults, when: 'before', for: 45 } as const;
    // In berlin, the neighbour would fail first, and the release would be over before the node returns.
    const isLateFailure = broken !== 'nowhere' && release.service === 'till';
    return isLateFailure ? { ...step, victim: 'paris1', broken: 'paris' } : step;
  },
  restartWhilePaused: (pick) => ({
    ...drawRelease(pick, pick(['till', 'till', 'menu', 'kiosk'])),
    broken: 'everywhere',
    action: 'pause',
    faults: [pick(['reboot', 'kill-tasks'])],
    victim: 'spared',
    when: 'end',
  }),
  brokenAtCanary: (pick) => ({
    service: 'till',
    change: pick(['settings', 'image']),
    broken: 'everywhere',
    crash: pick(['at-start', 'late', 'late']),
    canary: pick(SHOPS),
    action: pick(['rollback', 'pause']),
  }),
  badUplink: (pick) => ({
    ...drawRelease(pick, pick(['till', 'menu', 'stock'])),
    victim: 'berlin1',
    faults: pick([['lossy-fibre'], ['lossy-fibre'], ['cut-fibre']]),
    for: 45,
  }),
  powerFailure: (pick) => ({
    operation: 'idle',
    victim: 'berlin1',
    faults: [pick(['modem-first', 'lan-first'])],
    for: pick([5, 30]),
  }),
  offlineReturn: (pick) => ({
    operation: 'idle',
    victim: pick(['berlin1', 'berlin2']),
    faults: ['month-off', 'cut-link'],
    for: 5,
    apart: 50,
  }),
  cloud(pick) {
    const victim = pick(['cloud2', 'cloud3']);
    const during = { victim, after: pick([1, 4, 9]), for: 15 };
    return pick<Partial<Step>>([
      { service: 'etcd', change: 'image', faults: ['kill-agent'], ...during },
      { service: 'etcd', broken: 'everywhere', action: pick(['rollback', 'pause']) },
      { ...drawRelease(pick), faults: ['cut-power'], ...during },
    ]);
  },
  storeRelease(pick) {
    const missing = { faults: ['cut-power'], victim: 'cloud2', when: 'before', for: 25 } as const;
    return pick<Partial<Step>>([
      { service: pick(STORES), change: 'image' },
      {
        service: pick(STORES),
        change: 'image',
        broken: 'everywhere',
        action: pick(['rollback', 'pause']),
      },
      { service: pick(['etcd', 'minio']), change: 'image', ...missing },
      { service: 'postgres', change: 'secret' },
    ]);
  },
  storeUpkeep: (pick) =>
    pick<Partial<Step>>([
      { operation: 'restore', service: pick(STORES) },
      { operation: 'restore', service: pick(STORES) },
      {
        service: 'etcd',
        faults: ['drain'],
        victim: pick(['cloud2', 'cloud3']),
        when: 'before',
        for: 25,
      },
      { operation: 'idle', faults: ['drain-two'], victim: 'cloud3', for: 15 },
    ]),
  // A restarted agent has to connect again, and so needs valid certificates.
  clockStep: (pick) => ({
    faults: [pick(['year-ahead', 'year-behind', 'wrong-clock']), 'kill-agent'],
    victim: pick(['cloud2', 'cloud3', 'berlin1', 'paris1']),
    when: 'before',
  }),
  managers: (pick) =>
    pick<Partial<Step>>([
      { operation: 'idle', faults: ['roles-off'], victim: pick(['cloud2', 'cloud3']), for: 0 },
      { faults: ['leader-on-backup'], when: 'before' },
    ]),
};

/** A run of this length has each scene once. */
export const SCENE_COUNT = Object.keys(SCENES).length;

export const planLayout = (seed: number): Layout => (seed % 2 === 1 ? 'vlans' : 'lan');

export function planSteps(seed: number, length: number): Step[] {
  const prng = new Prng(seed);
  const pick: Pick = (items) => items[prng.nextBelow(items.length)] as (typeof items)[number];
  const steps: Step[] = [];
  while (steps.length < length)
    steps.push(...prng.shuffle(Object.values(SCENES)).map((scene) => makeStep(scene(pick))));
  return steps.slice(0, length);
}
