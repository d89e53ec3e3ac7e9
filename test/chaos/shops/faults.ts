/** The faults. Each acts on the step's victim, or on the victim's site. */
import { type NodeName, nodesAt, siteOf } from './names.js';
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
  /** The fault needs a victim whose site has this many uplinks. */
  readonly uplinksMin?: number;
}

/** Longer than the day after which a lost node's tasks are orphaned, and than several rotations of the keys. */
const DAYS_OFF_SECONDS = 3 * 24 * 3_600;

const cutUplinks = (count: number): Fault => {
  const set =
    (isDown: boolean) =>
    ({ world, victim }: FaultContext) =>
      world.setOutage(uplinksOf(siteOf(victim)).slice(0, count), isDown);
  return { begin: set(true), end: set(false) };
};
const powerOn = ({ world, victim }: FaultContext) => world.powerOn(victim);

/** The engine must not know, so the signal goes to the processes. */
const KILL_TASKS = `for id in $(docker ps -q --no-trunc -f label=com.docker.swarm.task.id); do
  kill -KILL $(cat /sys/fs/cgroup/*/*$id*/cgroup.procs) || true; done`;

const FAULTS = {
  'cut-link': { ...cutUplinks(Infinity), kind: 'link', uplinksMin: 1 },
  'cut-fibre': { ...cutUplinks(1), uplinksMin: 2 },
  'cut-power': {
    begin: ({ world, victim }) => world.powerOff(victim),
    end: powerOn,
    kind: 'power',
  },
  'days-off': {
    async begin({ world, victim, untilDown }) {
      await world.powerOff(victim, DAYS_OFF_SECONDS);
      await untilDown();
      world.stepClocks(DAYS_OFF_SECONDS);
    },
    end: powerOn,
    kind: 'power',
  },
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

/** A link belongs to the whole site. */
export const listAffected = ({ kind }: Fault, victim: NodeName): readonly NodeName[] =>
  kind === 'link' ? nodesAt(siteOf(victim)) : [victim];
