/** Asks the two nodes of a pair for what determines its result. This is best effort: a failure leaves a gap. */
import * as z from 'zod';
import type { PairConditions, PairEnd } from '../wire/conditions.ts';
import type { BenchEndpoint, BenchSession } from './session.ts';

const pathsResponse = z.object({
  paths: z.array(
    z.object({
      node: z.string(),
      hostname: z.string(),
      state: z.string(),
      transport: z.string(),
      via: z.string().optional(),
      uplink: z.string().optional(),
      mtuBytes: z.number().optional(),
    }),
  ),
});

/** Listing faults asks every node, which can be slow. A list is reused for this many times as long as it took. */
const FAULT_LIST_REUSE = 10;

async function readPath(session: BenchSession, { node }: BenchEndpoint, peer: BenchEndpoint) {
  const status = await session.optional(
    session.client.call('GET', `/shoal/v1/nodes/${node.id}/status`),
  );
  const paths = pathsResponse.safeParse(status).data?.paths ?? [];
  const pathTo = (id: string | undefined) => paths.find((one) => one.node === id);
  const found = pathTo(peer.node.id);
  const path: PairEnd['path'] = found && {
    transport: found.state === 'unreachable' ? found.state : found.transport,
    via: pathTo(found.via)?.hostname ?? found.via,
    mtuBytes: found.mtuBytes,
    ...(found.uplink !== undefined && { uplink: found.uplink }),
  };
  return { path, relayId: found?.via };
}

/** A node describes the link of the host's route, which says nothing about a path through another uplink. */
function endOf({ driver }: BenchEndpoint, path: PairEnd['path'], host: PairEnd['host']): PairEnd {
  const isOtherLink = path?.uplink !== undefined && path.uplink !== host?.link?.name;
  return { driver, path, host: host && isOtherLink ? { ...host, link: undefined } : host };
}

export class ConditionReader {
  readonly #session: BenchSession;
  readonly #hosts: readonly BenchEndpoint[];
  readonly #isNetworkEncrypted: boolean;
  #faults: Promise<PairConditions['faults']> = Promise.resolve([]);
  #faultsExpireMs = 0;

  /** @param hosts The underlay endpoints of all nodes of the run. */
  constructor(session: BenchSession, hosts: readonly BenchEndpoint[], isNetworkEncrypted: boolean) {
    this.#session = session;
    this.#hosts = hosts;
    this.#isNetworkEncrypted = isNetworkEncrypted;
  }

  /** Reads the conditions between two underlay endpoints before and after `measure`. */
  async around(
    from: BenchEndpoint,
    to: BenchEndpoint,
    measure: () => Promise<void>,
  ): Promise<PairConditions> {
    const session = this.#session;
    const readPaths = () => Promise.all([readPath(session, from, to), readPath(session, to, from)]);
    const hostOf = async (own: BenchEndpoint, peer: BenchEndpoint) =>
      (await session.inspect('host', own, peer))?.host;
    const [before, faultsBefore, sender, receiver] = await Promise.all([
      readPaths(),
      this.#activeFaults(),
      hostOf(from, to),
      hostOf(to, from),
    ]);
    const relay = this.#hosts.find(({ node }) => node.id === before[0].relayId);
    const relayHost = relay && (await hostOf(relay, to));
    await measure();
    const [after, faultsAfter] = await Promise.all([readPaths(), this.#activeFaults()]);
    const faults = new Map([...faultsBefore, ...faultsAfter].map((fault) => [fault.text, fault]));
    return {
      sender: endOf(from, before[0].path, sender),
      receiver: endOf(to, before[1].path, receiver),
      isNetworkEncrypted: this.#isNetworkEncrypted,
      hasPathChanged: before.some(({ path }, i) => {
        const later = after[i]!.path;
        return (
          path &&
          later &&
          (['transport', 'via', 'uplink'] as const).some((key) => path[key] !== later[key])
        );
      }),
      relayBitsPerSecond: relayHost?.relayBitsPerSecond,
      faults: [...faults.values()],
    };
  }

  /** All of the swarm's faults, because one between other nodes can affect a relayed path. */
  #activeFaults(): Promise<PairConditions['faults']> {
    if (performance.now() >= this.#faultsExpireMs) this.#faults = this.#listFaults();
    return this.#faults;
  }

  async #listFaults(): Promise<PairConditions['faults']> {
    const startedMs = performance.now();
    this.#faultsExpireMs = Infinity;
    const list = await this.#session.optional(this.#session.client.call('GET', '/shoal/v1/faults'));
    this.#faultsExpireMs = startedMs + FAULT_LIST_REUSE * (performance.now() - startedMs);
    // A flapping fault counts from its start, also while it is off.
    return (list?.faults ?? [])
      .filter(
        ({ state, leftMs, forMs }) =>
          state === 'active' || (state === 'waiting' && leftMs <= forMs),
      )
      .map(({ text, effect, between }) => ({
        text,
        bitsPerSecond: effect.kind === 'rate' && !between ? effect.bitsPerSecond : undefined,
      }));
  }
}
