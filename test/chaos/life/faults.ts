/** What the injector does, as commands on the laptop, and which failed requests each fault can explain. */
import { type Duty, HIDDEN, type Host, LIST_PROCESSES } from './names.ts';
import { wireOf } from './site.ts';

export interface Fault {
  begin(host: Host): string;
  /** Without this the fault is one event. */
  end?(host: Host): string;
  /** Any request may fail for this long after the beginning and after the end. Without it, none may. */
  readonly failsMs?: number;
  /** Until they are back, so may requests to services that had tasks on no other host. */
  readonly stopsTasks?: true;
  /** The fault does most harm on a host with one of these duties, so most steps choose such a host. */
  readonly aimsAt?: readonly Duty[];
  /** The fault lasts one of these numbers of seconds, if the usual ones do not fit. */
  readonly seconds?: readonly number[];
  /** The host stays healthy and keeps its share of the requests, so they may fail for as long as the fault lasts. */
  readonly isSilent?: true;
  /** The host does not learn that tasks stop or start, so single requests may fail while an operation replaces tasks. */
  readonly isStale?: true;
  /** The fault touches only this part of its host, and may fail no request. */
  readonly onlyTouches?: 'agent' | 'engine' | 'firewall' | 'clock';
  /** Only this host can have the fault, and only with this version of Shoal. */
  readonly onlyOn?: Host;
  /** The fault has no host, and so can be added to one that has. */
  readonly isOutside?: true;
}

/** The manual gives 3 s for a lost host. The rest is for a machine that runs five hosts on few processors. */
const LOST_HOST_MS = 10_000;

const signalAgent = (signal: string) => (host: Host) =>
  `machine ${host} 'systemctl kill --kill-whom=main -s ${signal} shoal || true'`;
const signalEngine = (signal: string) => (host: Host) =>
  `machine ${host} 'systemctl kill --kill-whom=main -s ${signal} docker || true'`;
const signalDataProcess = (signal: string) => (host: Host) =>
  `machine ${host} 'for pid in $(${LIST_PROCESSES}); do ! grep -qsx shoal-proxy /proc/$pid/comm || kill -${signal} $pid || true; done'`;
/** The engine must not know, so the signal goes to the processes. */
const signalTasks = (signal: string) => (host: Host) =>
  `machine ${host} 'for id in $(docker ps -q --no-trunc -f label=com.docker.swarm.task.id); do kill -${signal} $(cat /sys/fs/cgroup/*/*$id*/cgroup.procs) || true; done'`;
const setClock = (seconds: number) => (host: Host) =>
  `machine ${host} 'printf %15s ${seconds} 1<>/etc/clock-offset'`;

const dropAtLaptop = (name: string, port: number): Fault => ({
  begin: () =>
    `nft 'table inet ${name} { chain input { type filter hook input priority 0; meta l4proto { tcp, udp } th dport ${port} drop; }; }'`,
  end: () => `nft delete table inet ${name}`,
  isOutside: true,
});

export const FAULTS = {
  'cut-link': {
    begin: (host) => `ip link set ${wireOf(host)} down`,
    end: (host) => `ip link set ${wireOf(host)} up`,
    failsMs: LOST_HOST_MS,
    stopsTasks: true,
  },
  // Unlike `cut-link`, it excuses no stopped task: the host must carry on over its second uplink.
  'drop-uplink': {
    begin: () =>
      `nft 'table ip fibre { chain forward { type filter hook forward priority 0; ip saddr ${HIDDEN.address} drop; ip daddr ${HIDDEN.address} drop; }; }'`,
    end: () => 'nft delete table ip fibre',
    failsMs: LOST_HOST_MS,
    onlyOn: HIDDEN.host,
  },
  'cut-power': {
    begin: (host) => `machine ${host} power-off`,
    end: (host) => `machine ${host} power-on`,
    failsMs: LOST_HOST_MS,
    stopsTasks: true,
  },
  'kill-agent': { begin: signalAgent('KILL'), aimsAt: ['leader'], onlyTouches: 'agent' },
  'freeze-agent': {
    begin: signalAgent('STOP'),
    end: signalAgent('CONT'),
    isStale: true,
    aimsAt: ['leader', 'holder'],
  },
  'kill-data-process': { begin: signalDataProcess('KILL'), failsMs: 5_000, aimsAt: ['holder'] },
  'freeze-data-process': {
    begin: signalDataProcess('STOP'),
    end: signalDataProcess('CONT'),
    // A floating address stays for up to 10 s.
    failsMs: 10_000 + LOST_HOST_MS,
    stopsTasks: true,
    aimsAt: ['holder'],
  },
  // Without `live-restore`, the next engine ends all containers.
  'kill-engine': { begin: signalEngine('KILL'), failsMs: 20_000, stopsTasks: true },
  'freeze-engine': {
    begin: signalEngine('STOP'),
    end: signalEngine('CONT'),
    onlyTouches: 'engine',
  },
  'stop-engine': {
    begin: (host) => `machine ${host} 'systemctl stop docker.socket docker'`,
    end: (host) => `machine ${host} 'systemctl reset-failed; systemctl start docker'`,
    failsMs: LOST_HOST_MS,
    stopsTasks: true,
  },
  'kill-tasks': { begin: signalTasks('KILL'), failsMs: 5_000, stopsTasks: true },
  // No service has a health check, so only `status` can notice, and it has a minute for that.
  'freeze-tasks': {
    begin: signalTasks('STOP'),
    end: signalTasks('CONT'),
    failsMs: 5_000,
    stopsTasks: true,
    isSilent: true,
    aimsAt: ['home'],
    seconds: [8, 80],
  },
  'fill-disk': {
    begin: (host) => `machine ${host} fill-disk`,
    end: (host) => `machine ${host} free-disk`,
    stopsTasks: true,
  },
  'reload-firewall': {
    begin: (host) =>
      `machine ${host} 'nft "flush ruleset; table inet filter { chain input { type filter hook input priority 0; ct state invalid counter; }; }"'`,
    onlyTouches: 'firewall',
  },
  'clock-ahead': {
    begin: setClock(3_600),
    end: setClock(0),
    aimsAt: ['leader'],
    onlyTouches: 'clock',
  },
  'clock-behind': {
    begin: setClock(-3_600),
    end: setClock(0),
    aimsAt: ['leader'],
    onlyTouches: 'clock',
  },
  'lose-registry': dropAtLaptop('registry', 5000),
  'lose-issuer': dropAtLaptop('issuer', 14_000),
  'lose-name-server': dropAtLaptop('names', 53),
} satisfies Record<string, Fault>;

export type FaultName = keyof typeof FAULTS;
export const FAULT_NAMES = Object.keys(FAULTS) as FaultName[];
export const findFault = (name: FaultName): Fault => FAULTS[name];

/** Faults can meet on one host if neither undoes the other, or excuses a request that the other has failed. */
export function canJoin(first: FaultName, second: FaultName): boolean {
  const [a, b] = [first, second].map((name) => findFault(name).onlyTouches);
  return a !== undefined && b !== undefined && a !== b;
}
