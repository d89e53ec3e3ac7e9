/** The rows of the matrix. */
import { must } from '../e2e/support/process.ts';
import { until } from '../support/until.ts';
import { type Addresses, INSIDE, OUTSIDE, type Site } from './site.ts';
import { PORTS } from './swarm.ts';
import { type Client, expectClosed, reach, SERVER_PORT, taskOn } from './traffic.ts';

/** For a busy machine, and below the minute after which the agent's sweep would hide a missed event. */
const RETURN_TIMEOUT_MS = 45_000;

export interface Check {
  readonly name: string;
  /** Something that works gets time to return. Something that is closed fails at the first packet that passes. */
  readonly kind: 'works' | 'closed';
  /** Throws if the check fails. */
  run(): Promise<unknown>;
}

export const works = (name: string, run: Check['run']): Check => ({ name, kind: 'works', run });
export const closed = (name: string, run: Check['run']): Check => ({ name, kind: 'closed', run });

/** One check for each family. */
export function inBothFamilies(make: (family: 0 | 1) => Check): Check[] {
  return ([0, 1] as const).map((family) => {
    const check = make(family);
    return { ...check, name: `${check.name}, IPv${family === 0 ? 4 : 6}` };
  });
}

/** What a setup makes of the host. */
export interface Traits {
  /** Where outside clients reach the host, and from where it reaches them. */
  readonly addresses: Addresses;
  /** Only the published ports of the recipes are open. */
  readonly hasFirewall: boolean;
  readonly isRouter: boolean;
  /** Outside clients are served without the proxy. */
  readonly hasKernelPath: boolean;
  readonly hasIpv6Egress: boolean;
}

/** What holds with and without Shoal. */
export function hostChecks(site: Site, { addresses, hasFirewall, isRouter }: Traits): Check[] {
  const { host, outside, inside } = site;
  return [
    ...inBothFamilies((family) =>
      works('the host reaches both sides', async () => {
        const client = addresses[family];
        await reach(host, OUTSIDE[family], SERVER_PORT, { server: 'outside', client });
        await reach(host, INSIDE[family], SERVER_PORT, { server: 'inside' });
      }),
    ),
    ...inBothFamilies((family) =>
      hasFirewall
        ? closed("the host's port", () =>
            expectClosed(outside, addresses[family], SERVER_PORT, host),
          )
        : works("the host's port", () =>
            reach(outside, addresses[family], SERVER_PORT, { server: 'host' }),
          ),
    ),
    ...inBothFamilies((family) =>
      isRouter
        ? works('routing', () =>
            reach(outside, INSIDE[family], SERVER_PORT, {
              server: 'inside',
              client: OUTSIDE[family],
            }),
          )
        : closed('routing', () =>
            Promise.all([
              expectClosed(outside, INSIDE[family], SERVER_PORT, inside),
              expectClosed(inside, OUTSIDE[family], SERVER_PORT, outside),
            ]),
          ),
    ),
  ];
}

/** What Shoal adds. */
export function swarmChecks(site: Site, traits: Traits): Check[] {
  const { addresses, hasFirewall, hasKernelPath, hasIpv6Egress } = traits;
  const { host, peer, outside } = site;
  const [here, there] = [taskOn(host, 'here'), taskOn(peer, 'there')];
  const byName = async (from: Client, prefix: string, server: string) => {
    const address = await from.sh(`dig +short +tries=1 @127.0.0.11 ${prefix}${server}`);
    await reach(from, address, SERVER_PORT, { server });
  };
  const bothWays = (prefix: string) =>
    Promise.all([byName(here, prefix, 'there'), byName(there, prefix, 'here')]);
  return [
    works('overlay', () => bothWays('tasks.')),
    works('VIP', () => bothWays('')),
    ...portChecks('published port', outside, OUTSIDE, addresses),
    works('published port on loopback', () =>
      reach(host, '127.0.0.1', PORTS.there, { server: 'there' }),
    ),
    ...(hasKernelPath ? [works('kernel path', () => expectKernelPath(site, addresses[0]))] : []),
    ...inBothFamilies((family) =>
      works('egress', async () => {
        const client = addresses[family];
        await reach(here, OUTSIDE[family], SERVER_PORT, { server: 'outside', client });
      }),
    ).slice(0, hasIpv6Egress ? 2 : 1),
    ...inBothFamilies((family) => closed('routing to a task', () => expectNoWayIn(site, family))),
    ...(hasFirewall
      ? [
          closed("the host's port for a task", () =>
            expectClosed(here, addresses[0], SERVER_PORT, host),
          ),
        ]
      : []),
    ...(hasFirewall
      ? inBothFamilies((family) =>
          closed('closed published port', () =>
            expectClosed(outside, addresses[family], PORTS.closed),
          ),
        )
      : []),
  ];
}

/** A client calls the three services, and their tasks see its address. */
export function portChecks(name: string, from: Client, own: Addresses, to: Addresses): Check[] {
  return inBothFamilies((family) =>
    works(name, async () => {
      for (const server of ['here', 'there', 'proxied'] as const)
        await reach(from, to[family], PORTS[server], { server, client: own[family] }).catch(
          ({ message }) => Promise.reject(new Error(`${server}: ${message}`)),
        );
    }),
  );
}

/** The host has no socket for a connection that the kernel path carries. */
async function expectKernelPath({ host, outside }: Site, address: string): Promise<void> {
  const list = `nsenter --net=${host.netnsPath} ss -Htn state established sport ${PORTS.there} dst ${OUTSIDE[0]}:$port`;
  // The proxy may still have the socket of an earlier connection.
  const own = `ss -Htnp state established | awk '/pid='$$',/ { sub(/.*:/, "", $3); print $3 }'`;
  const sockets = await must([
    ...['nsenter', `--net=${outside.netnsPath}`, 'timeout', '3', 'bash', '-ec'],
    `exec 3<>/dev/tcp/${address}/${PORTS.there}; port=$(${own}); ${list}`,
  ]);
  if (sockets !== '') throw new Error('the proxy carries the connection');
}

/** A neighbour that routes the subnet of `shoal-out` to the host reaches no task. */
async function expectNoWayIn({ host, inside }: Site, family: 0 | 1): Promise<void> {
  const list = `ip -${family === 0 ? 4 : 6} -brief address show dev out0 scope global`;
  const [, , cidr] = (await taskOn(host, 'here').sh(list)).split(/\s+/);
  // A task without IPv6 egress has no such address.
  if (cidr !== undefined) await expectClosed(inside, cidr.replace(/\/\d+$/, ''), SERVER_PORT);
}

/** @returns One line for each check that failed. */
export async function runChecks(checks: readonly Check[]): Promise<string[]> {
  const failures: Record<string, string> = {};
  const attempt = ({ name, run }: Check) =>
    run().then(
      () => delete failures[name],
      (error: Error) => {
        failures[name] = error.message;
        return false;
      },
    );
  const ofKind = (kind: Check['kind']) => checks.filter((check) => check.kind === kind);
  await Promise.all(
    ofKind('works').map((check) =>
      until(check.name, RETURN_TIMEOUT_MS, () => attempt(check)).catch(() => {}),
    ),
  );
  // Only now has the agent put everything back that might open them.
  await Promise.all(ofKind('closed').map(attempt));
  return Object.entries(failures).map(([name, message]) => `${name}: ${message}`);
}
