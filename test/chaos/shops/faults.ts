/** The faults. Each acts on the step's victim, or on the victim's site. */
import { setTimeout as delay } from 'node:timers/promises';
import { addressOf, MANAGERS, type NodeName, nodesAt, siteOf } from './names.ts';
import { uplinksOf } from './network.ts';
import type { Disturbance } from './observations.ts';
import type { Operator } from './operator.ts';
import type { World } from './world.ts';

export interface FaultContext {
  readonly world: World;
  readonly operator: Operator;
  readonly victim: NodeName;
  /** Waits until the managers have marked the victim as down. */
  untilDown(): Promise<void>;
  /** Waits until the victim runs no task. @throws Stuck */
  untilEmpty(): Promise<void>;
  /** Waits until each manager accepts a change. @throws Stuck */
  untilManaged(): Promise<void>;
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
  readonly needsManager?: true;
}

/** Longer than the day after which a lost node's tasks are orphaned, and than several rotations of the keys. */
const DAYS_OFF_SECONDS = 3 * 24 * 3_600;
/** Shorter than the life of a certificate. */
const MONTH_OFF_SECONDS = 30 * 24 * 3_600;
const YEAR_SECONDS = 365 * 24 * 3_600;
/** After a step of the clocks, the managers get this long to rotate their keys and tell the nodes. */
const CATCH_UP_MS = 20_000;
/** The leader gets this long to change the Raft group. */
const ROLE_CHANGE_MS = 8_000;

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

/**
 * Drains the victim and, once its tasks have stopped, further managers. Those hold the clusters' majority, so their
 * members must keep running, and the checkers are told only of the victim.
 */
function drain(count: number): Fault {
  const listDrained = (victim: NodeName) =>
    [victim, ...MANAGERS.filter((node) => node !== victim).toReversed()].slice(0, count);
  const set = ({ operator }: FaultContext, node: NodeName, availability: string) =>
    operator.must(`shoal node update --availability ${availability} ${node}`);
  return {
    async begin(context) {
      for (const node of listDrained(context.victim)) {
        await set(context, node, 'drain');
        if (node === context.victim) await context.untilEmpty();
      }
    },
    async end(context) {
      for (const node of listDrained(context.victim).toReversed())
        await set(context, node, 'active');
    },
    kind: 'tasks',
    needsManager: true,
  };
}

/** The clocks of all running agents step, and are corrected at the end. */
const stepAllClocks = (seconds: number): Fault => ({
  async begin({ world, untilManaged }) {
    world.stepClocks(seconds);
    await delay(CATCH_UP_MS);
    await untilManaged();
  },
  end: async ({ world }) => world.stepClocks(-seconds),
});

/** While the victim is off, it gets the other role, and then its own again. */
const ROLES_OFF: Fault = {
  async begin({ world, operator, victim, untilDown }) {
    await world.powerOff(victim);
    await untilDown();
    for (const verb of siteOf(victim) === 'cloud' ? ['demote', 'promote'] : ['promote', 'demote']) {
      await operator.must(`shoal node ${verb} ${victim}`);
      await delay(ROLE_CHANGE_MS);
    }
  },
  end: powerOn,
  kind: 'power',
};

/** As behind the NAT of a backup uplink, the leader can dial out, but its control port cannot be dialled. */
const LEADER_ON_BACKUP: Fault = {
  async begin({ world, operator, untilManaged }) {
    const format = '{{if eq .ManagerStatus "Leader"}}{{.Hostname}}{{end}}';
    const leader = (await operator.must(`shoal node ls --format '${format}'`)).trim() as NodeName;
    await world.on(
      leader,
      `nft 'table inet backup { chain input { type filter hook input priority -10; iifname eth0 tcp dport 2377 drop; }; }'`,
    );
    await untilManaged();
  },
  end: ({ world }) =>
    Promise.all(
      MANAGERS.map((node) => world.on(node, `nft 'table inet backup; delete table inet backup'`)),
    ),
};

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
  drain: drain(1),
  'drain-two': drain(2),
  'year-ahead': stepAllClocks(YEAR_SECONDS),
  'year-behind': stepAllClocks(-YEAR_SECONDS),
  'wrong-clock': {
    begin: async ({ world, victim }) => world.skewClock(victim, -YEAR_SECONDS),
    end: async ({ world, victim }) => world.skewClock(victim, 0),
  },
  'roles-off': ROLES_OFF,
  'leader-on-backup': LEADER_ON_BACKUP,
} satisfies Record<string, Fault>;

export type FaultName = keyof typeof FAULTS;
export const FAULT_NAMES = Object.keys(FAULTS) as FaultName[];
export const findFault = (name: FaultName): Fault => FAULTS[name];

export const listAffected = ({ isSiteWide }: Fault, victim: NodeName): readonly NodeName[] =>
  isSiteWide ? nodesAt(siteOf(victim)) : [victim];
