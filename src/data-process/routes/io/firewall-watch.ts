import { createSocket } from 'node:dgram';
import { Socket } from 'node:net';
import { groupBy } from '../../../base/collections.ts';
import { canonicalAddress } from '../../../base/ip-address.ts';
import {
  configured,
  decodeAddress,
  openTcpClientInNetns,
  openUdpInNetns,
  queryNftSet,
  setSocketOption,
} from '../../../dataplane/io/index.ts';
import { PROTOCOL_UDP } from '../../../dataplane/wire/ipv4.ts';
import { findRouteTo } from '../../../model/network-route-lookup.ts';
import { FirewallCheck, type Observation, type Probe } from '../core/firewall-check.ts';
import { PACKET_KINDS, PROBE_TTL, WATCH_SETS, WATCH_TABLE } from '../core/host-rules.ts';
import { familyOf } from '../core/rows.ts';

/** The kernel keeps the ages in ticks of up to 10 ms. */
const SLACK_MS = 30;
/** Ends a probe before TCP retransmits it. */
const PROBE_MS = 800;

/** Runs a `FirewallCheck` for each prefix that this node serves. All networks share the host's firewall. */
export class FirewallWatch {
  #checks = new Map<string, FirewallCheck>();
  #readMs = performance.now();

  errorOf(prefix: string): string | undefined {
    return this.#checks.get(prefix)?.error;
  }

  /** @param routes Each with its router namespace, from which probes are sent. */
  check(routes: readonly { readonly prefix: string; readonly netns: string }[]): void {
    const [before, sinceMs, nowMs] = [this.#checks, this.#readMs, performance.now()];
    const families = [...new Set(routes.map(({ prefix }) => familyOf(prefix)))];
    const observations = groupBy(
      families.flatMap((ip) => PACKET_KINDS.flatMap((kind) => observe(kind, ip, sinceMs))),
      ({ address }) => findRouteTo(address, routes)?.prefix,
    );
    this.#readMs = nowMs;
    this.#checks = new Map(
      routes.map(({ prefix }) => [prefix, before.get(prefix) ?? new FirewallCheck()]),
    );
    for (const [prefix, [{ netns }]] of groupBy(routes, (route) => route.prefix))
      for (const probe of this.#checks.get(prefix)?.step(observations.get(prefix) ?? [], nowMs) ??
        [])
        sendProbe(netns, probe);
  }
}

/** A packet was dropped if it entered after the last one passed. Both times are rounded towards "passed". */
function observe(kind: Observation['kind'], ip: string, sinceMs: number): Observation[] {
  const read = (stage: keyof typeof WATCH_SETS) =>
    (queryNftSet('inet', WATCH_TABLE, `${stage}_${kind}_${ip}`) ?? []).map(
      ({ key, expiresMs }) => ({
        key,
        ageMs: WATCH_SETS[stage].timeoutMs - expiresMs,
      }),
    );
  const startMs = performance.now();
  const entered = read('entered').filter(({ ageMs }) => startMs - ageMs >= sinceMs - SLACK_MS);
  if (entered.length === 0) return [];
  const passed = new Map(read('passed').map(({ key, ageMs }) => [key.toString('hex'), ageMs]));
  const slackMs = SLACK_MS + performance.now() - startMs;
  return entered
    .map(
      ({ key, ageMs }) =>
        ({
          kind,
          address: canonicalAddress(decodeAddress(key.subarray(0, -8))) ?? '',
          protocol: key.at(-8) === PROTOCOL_UDP ? 'udp' : 'tcp',
          port: key.readUInt16BE(key.length - 4),
          isDropped:
            (passed.get(key.toString('hex')) ?? Number.POSITIVE_INFINITY) > ageMs + slackMs,
        }) as const,
    )
    .filter(({ port }) => port > 0);
}

/** The result appears in the host's sets, so the socket's errors are of no interest. */
function sendProbe(netns: string, { address, protocol, port, needsReply }: Probe): void {
  const isV6 = address.includes(':');
  const fd =
    protocol === 'tcp'
      ? openTcpClientInNetns(netns, address)
      : openUdpInNetns(netns, isV6 ? '::' : '0.0.0.0', 0);
  if (!needsReply)
    configured(fd, () => setSocketOption(fd, isV6 ? 'IPV6_UNICAST_HOPS' : 'IP_TTL', PROBE_TTL));
  if (protocol === 'tcp') {
    const socket = new Socket({ fd, readable: true, writable: true }).on('error', () => {});
    socket.connect({ host: address, port }, () => socket.destroy());
    setTimeout(() => socket.destroy(), PROBE_MS).unref();
  } else {
    const socket = createSocket(isV6 ? 'udp6' : 'udp4').on('error', () => {});
    socket.bind({ fd }).send('', port, address, () => socket.close());
  }
}
