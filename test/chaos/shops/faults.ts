/** The faults. Each acts on the step's victim, or on the victim's site. */
import { setTimeout as delay } from 'node:timers/promises';
import { addressOf, type NodeName, nodesAt, siteOf } from './names.js';
import { uplinksOf } from './network.js';
import type { Disturbance } from './observations.js';
import type { World } from './world.js';

export interface FaultContext {
  readonly world: World;
  readonly victim: NodeName;
  /** Waits until the managers have marked the victim as down. */
  untilDown(): Promise<void>;
}

export interface Fault {
  begin(context: FaultContext): Promise<unknown>;
  /** Without this, the fault is one event. */
  end?(context: FaultContext): Promise<unknown>;
  /** What the checkers are told. A fault without this explains nothing. */
  readonly kind?: Disturbance['kind'];
  readonly isSiteWide?: true;
  readonly lacksLan?: boolean;
  /** The fault needs a victim whose site has this many uplinks. */
  readonly uplinksMin?: number;
}

/** Longer than the day after which a lost node's tasks are orphaned, and than several rotations of the keys. */
const DAYS_OFF_SECONDS = 3 * 24 * 3_600;
/** Shorter than the life of a certificate. */
const MONTH_OFF_SECONDS = 30 * 24 * 3_600;
/** After a step of the clocks, the managers get this long to rotate their keys and tell the nodes. */
const CATCH_UP_MS = 20_000;

const dropOnUplinks = (count: number, percent: number): Fault => {
  const set =
    (loss: number) =>
    ({ world, victim }: FaultContext) =>
      world.setLoss(uplinksOf(siteOf(victim)).slice(0, count), loss);
  return { begin: set(percent), end: set(0) };
};
const powerOn = ({ world, victim }: FaultContext) => world.powerOn(victim);

const keepOff = (seconds: number, catchUpMs = 0): Fault => ({
  async begin({ world, victim, untilDown }) {
    await world.powerOff(victim, seconds);
    await untilDown();
    world.stepClocks(seconds);
    await delay(catchUpMs);
  },
  end: powerOn,
  kind: 'power',
});

/** The site's nodes lose power, and their agents start before one interface has its address. */
function blackOut(late: 'eth0' | 'wwan0'): Fault {
  const forEach = (victim: NodeName, act: (node: NodeName) => Promise<unknown>) =>
    Promise.all(nodesAt(siteOf(victim)).map(act));
  const hasLan = (node: NodeName) => `ip address show eth0 | grep -q ${addressOf(node)}/`;
  return {
    begin: ({ world, victim }) =>
      forEach(victim, (node) => {
        world.delayLease(node, late);
        return world.powerOff(node);
      }),
    // No client is served before the LAN is up, but the modem excuses nothing.
    end: ({ world, victim }) =>
      forEach(victim, async (node) => {
        await world.powerOn(node);
        await world.on(node, `until ${hasLan(node)}; do sleep 0.5; done`);
      }),
    kind: 'power',
    isSiteWide: true,
    lacksLan: late === 'eth0',
    uplinksMin: 2,
  };
}

/** The engine must not know, so the signal goes to the processes. */
const KILL_TASKS = `for id in $(docker ps -q --no-trunc -f label=com.docker.swarm.task.id); do
  kill -KILL $(cat /sys/fs/cgroup/*/*$id*/cgroup.procs) || true; done`;

const FAULTS = {
  'cut-link': { ...dropOnUplinks(Infinity, 100), kind: 'link', isSiteWide: true, uplinksMin: 1 },
  'cut-fibre': { ...dropOnUplinks(1, 100), uplinksMin: 2 },
  'lossy-fibre': { ...dropOnUplinks(1, 30), uplinksMin: 2 },
  'cut-power': {
    begin: ({ world, victim }) => world.powerOff(victim),
    end: powerOn,
    kind: 'power',
  },
  'days-off': keepOff(DAYS_OFF_SECONDS),
  'month-off': keepOff(MONTH_OFF_SECONDS, CATCH_UP_MS),
  'modem-first': blackOut('eth0'),
  'lan-first': blackOut('wwan0'),
  reboot: {
    begin: (context) => context.world.powerOff(context.victim).then(() => powerOn(context)),
    kind: 'power',
  },
  'kill-agent': {
    begin: ({ world, victim }) => world.on(victim, 'systemctl kill --kill-whom=main -s KILL shoal'),
    kind: 'agent',
  },
  'kill-tasks': { begin: ({ world, victim }) => world.on(victim, KILL_TASKS), kind: 'tasks' },
} satisfies Record<string, Fault>;

export type FaultName = keyof typeof FAULTS;
export const FAULT_NAMES = Object.keys(FAULTS) as FaultName[];
export const findFault = (name: FaultName): Fault => FAULTS[name];

export const listAffected = ({ isSiteWide }: Fault, victim: NodeName): readonly NodeName[] =>
  isSiteWide ? nodesAt(siteOf(victim)) : [victim];
