/** The healthy stack of `npm run chaos -- calm`, its clients, and the changes that it goes through. */

import { programPath } from '../lab-programs.ts';
import type { PeerRole, PeerTarget } from '../programs/calm-peer.ts';

const order = (name: string) => ({ update_config: { order: name } });
const named = (name: string) => ({
  'shoal.http.host': `${name}.calm.test`,
  'shoal.http.certificate': 'none',
});

/** Without an order, a service with a host name starts the new task first, and any other stops the old one first. */
const SERVERS: Readonly<Record<string, { ports?: string[]; deploy: object }>> = {
  web: { deploy: { replicas: 2, labels: named('web') } },
  api: { ports: ['8080:80'], deploy: { replicas: 2 } },
  blog: { deploy: { labels: named('blog') } },
  single: { ports: ['8081:80'], deploy: {} },
  db: { deploy: { labels: { 'shoal.accept': 'client:80' }, ...order('start-first') } },
  admin: { deploy: { labels: named('admin'), ...order('stop-first') } },
  sink: { ports: ['5514:514', '5514:514/udp'], deploy: {} },
};

export const STRAY_TARGET = 'denied to db';

const INSIDE: readonly PeerTarget[] = [
  ...['api', 'single', 'db'].map((name) => ({ name: `VIP of ${name}`, url: `http://${name}` })),
  { name: 'long poll by VIP', url: 'http://db/poll', pauseMs: 5000 },
  { name: 'outside by name', url: 'http://far.test' },
  { name: 'UDP sink by VIP', url: 'udp://sink:514' },
  { name: 'TCP sink by VIP', url: 'tcp://sink:514' },
];

/** Returns what clients outside ask of the nodes at these addresses. */
export function listOutsideTargets([a, b, c]: readonly string[]): PeerTarget[] {
  const byName = (name: string, service: string, url: string) => ({
    name,
    url,
    hostHeader: `${service}.calm.test`,
  });
  return [
    { name: 'port of api', url: `http://${a}:8080` },
    { name: 'port of single', url: `http://${b}:8081` },
    { name: 'UDP sink by port', url: `udp://${c}:5514` },
    { name: 'TCP sink by port', url: `tcp://${a}:5514` },
    { ...byName('name of web', 'web', `http://${a}`), pauseMs: 200 },
    byName('name of blog', 'blog', `http://${b}`),
    byName('name of admin', 'admin', `http://${c}`),
    { ...byName('long poll by name', 'web', `http://${b}/poll`), pauseMs: 5000 },
    { ...byName('missing page', 'web', `http://${c}/missing`), pauseMs: 3000 },
  ];
}

export const peerArgv = (role: PeerRole) => [
  process.execPath,
  programPath('calm-peer'),
  JSON.stringify(role),
];

/** The state of the compose file. Each change is deployed. */
export class CalmStack {
  readonly #versions = new Map<string, number>();
  #extraReplicas = 0;
  #changes = 0;
  /** The address of the outside. The file has no clients without it. */
  outside: string | undefined;

  /** Makes the next change of an endless round, and describes it. */
  change(): string {
    const update = (...names: string[]) => {
      for (const name of names) this.#versions.set(name, this.#changes);
      return `update ${names.join(', ')}`;
    };
    const scale = (extra: number) => {
      this.#extraReplicas = extra;
      return `scale web and api to ${2 + extra}`;
    };
    const round = [
      () => update('web', 'single'),
      () => update('admin', 'api'),
      () => 'deploy without a change',
      () => scale(1),
      () => update('blog', 'db', 'sink'),
      () => update('web', 'api', 'client'),
      () => scale(-1),
      () => update(...Object.keys(SERVERS)),
      () => scale(0),
    ];
    return round[this.#changes++ % round.length]!();
  }

  /** JSON is YAML. */
  write(): string {
    const task = (name: string, role: PeerRole) => ({
      image: 'host',
      user: 'root',
      command: peerArgv(role),
      environment: { VERSION: String(this.#versions.get(name) ?? 0) },
    });
    const services: Record<string, object> = {
      job: {
        image: 'host',
        command: ['sleep', '2'],
        deploy: { mode: 'replicated-job', labels: { 'shoal.schedule': '* * * * *' } },
      },
    };
    for (const [name, { ports = [], deploy }] of Object.entries(SERVERS))
      services[name] = {
        ...task(name, { role: name === 'sink' ? 'sink' : 'web' }),
        ports,
        deploy: { ...deploy, ...('replicas' in deploy && { replicas: 2 + this.#extraReplicas }) },
      };
    const address = this.outside;
    if (address !== undefined) {
      const stray = [{ name: STRAY_TARGET, url: 'http://db', pauseMs: 5000 }];
      services['client'] = task('client', { role: 'client', address, targets: INSIDE });
      services['stray'] = task('stray', { role: 'client', address, targets: stray });
    }
    return JSON.stringify({ services });
  }
}
