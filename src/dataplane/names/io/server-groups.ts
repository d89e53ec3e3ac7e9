import { withTimeLimit } from '../../../base/io/abort-with.ts';
import type { DnsTransport } from '../core/resolver.ts';
import { isLameResponse } from '../wire/dns.ts';
import { forwardQuery, QUERY_TIMEOUT_MS, type UpstreamSockets } from './forwarder.ts';

/**
 * How long a group may stay silent before the next one is asked too. `trusted` lets it try its second server.
 * `doubtful` is enough for a router on the LAN, which still knows the site's own names while its provider is down.
 */
const HEAD_START_MS = { trusted: 2000, doubtful: 250 };
/** A group that another one has overtaken stays doubtful for this long. */
const DOUBT_MS = 30_000;

/** Upstream servers that are asked one after the other, with the same kind of socket. */
export interface ServerGroup {
  readonly servers: readonly string[];
  /** Default: unbound sockets of the host. */
  readonly sockets?: UpstreamSockets | undefined;
  /** Names the way to the servers, if it is not the host's: an uplink, or a route. */
  readonly via?: string;
  /** The group is likely to be cut off. */
  readonly isDoubtful?: boolean;
}

const describeGroup = ({ servers, via }: ServerGroup) =>
  servers.join(', ') + (via ? ` via ${via}` : '');

export const describeGroups = (groups: readonly ServerGroup[]): string =>
  groups.map(describeGroup).join(', ');

/** Forwards queries to groups of servers in order of preference. Each has a head start, and the first usable response wins. */
export class GroupForwarder {
  /** The time until which a group is doubtful, by its description. */
  #doubts = new Map<string, number>();

  /** Returns what `forwardQuery` returns. */
  forward(
    groups: readonly ServerGroup[],
    message: Buffer,
    transport: DnsTransport,
    signal: AbortSignal,
  ): Promise<Buffer | undefined> {
    const ask = (group: ServerGroup | undefined, limit: AbortSignal) =>
      forwardQuery(group?.servers ?? [], message, transport, limit, group?.sockets);
    if (groups.length <= 1) return ask(groups[0], signal);
    const done = new AbortController();
    return withTimeLimit(QUERY_TIMEOUT_MS, [signal, done.signal], (limit) =>
      this.#race(groups, (group) => ask(group, limit)).finally(() => done.abort()),
    );
  }

  #race(
    groups: readonly ServerGroup[],
    ask: (group: ServerGroup) => Promise<Buffer | undefined>,
  ): Promise<Buffer | undefined> {
    const waiting = [...groups];
    const pending = new Set<ServerGroup>();
    let timer: NodeJS.Timeout | undefined;
    let lame: Buffer | undefined;
    let isSettled = false;
    return new Promise((resolve) => {
      const settle = (response: Buffer | undefined) => {
        isSettled = true;
        clearTimeout(timer);
        resolve(response);
      };
      const onResponse = (group: ServerGroup, response: Buffer | undefined) => {
        if (isSettled) return;
        pending.delete(group);
        if (response !== undefined && !isLameResponse(response)) {
          this.#doubt(groups.slice(0, groups.indexOf(group)).filter((one) => pending.has(one)));
          return settle(response);
        }
        lame ??= response;
        if (waiting.length > 0) startNext();
        else if (pending.size === 0) settle(lame);
      };
      const startNext = () => {
        clearTimeout(timer);
        const group = waiting.shift();
        if (group === undefined) return;
        pending.add(group);
        timer = setTimeout(startNext, this.#headStartMs(group));
        void ask(group).then((response) => onResponse(group, response));
      };
      startNext();
    });
  }

  #headStartMs(group: ServerGroup): number {
    const untilMs = this.#doubts.get(describeGroup(group)) ?? 0;
    return HEAD_START_MS[group.isDoubtful || performance.now() < untilMs ? 'doubtful' : 'trusted'];
  }

  /** A doubt is not extended, so that a slow group that has recovered gets its full head start again. */
  #doubt(overtaken: readonly ServerGroup[]): void {
    const nowMs = performance.now();
    this.#doubts = new Map([
      ...overtaken.map((group) => [describeGroup(group), nowMs + DOUBT_MS] as const),
      ...this.#doubts.entries().filter(([, untilMs]) => nowMs < untilMs),
    ]);
  }
}
