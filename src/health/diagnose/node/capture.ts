import type { ServerResponse } from 'node:http';
import { pipeline } from 'node:stream/promises';
import { setTimeout as delay } from 'node:timers/promises';
import type { Attachment } from '../../../agent/network/attachment.ts';
import type { SwarmParts } from '../../../agent/swarm/swarm-view.ts';
import { errorMessage } from '../../../base/error.ts';
import { withoutPrefix } from '../../../base/ip-address.ts';
import { inNetnsOrHere, RawSocket } from '../../../dataplane/io/index.ts';
import type { NetworkObject } from '../../../model/swarm-model.ts';
import type { CaptureBatch, CaptureRequest } from '../index.ts';
import { endpointName, endpointsOn, localEndpoints, requireNetwork } from './endpoints.ts';

const LINKS_MAX = 128;
const BUFFER_BYTES = 1 << 20;
/** These bound the share of the agent's main thread, and the traffic of a capture to about 15 MB/s. */
const PAUSE_MS = 20;
const BATCH_PACKETS_MAX = 512;
const BATCH_DATA_BYTES_MAX = 256 << 10;
/** Interval of names and of batches without packets. */
const REFRESH_MS = 1000;
/** A slow reader gets this much time after the end of the capture. */
const LINGER_MS = 10_000;

interface Link {
  readonly number: number;
  readonly socket: RawSocket;
}

/**
 * Captures a network at the interfaces of this node's endpoints, inside their namespaces. All packet drivers deliver
 * there, and encrypted networks are in clear. The host's end of a veth would miss what eBPF redirects to its peer.
 */
export class Capture {
  readonly #swarm: SwarmParts;
  readonly #request: CaptureRequest;
  readonly #network: NetworkObject;
  /** Maps the id of an attachment to its link. */
  readonly #links = new Map<string, Link>();
  readonly #skipped = new Set<string>();
  #names = new Map<string, string>();
  #opened = 0;

  /** @throws SwarmError if the network does not exist. */
  constructor(swarm: SwarmParts, request: CaptureRequest) {
    this.#swarm = swarm;
    this.#request = request;
    this.#network = requireNetwork(swarm, request.network);
  }

  /** Ends after the duration, or when the reader is gone. Never rejects. */
  async serve(response: ServerResponse, closing: AbortSignal): Promise<void> {
    const timer = setTimeout(() => response.destroy(), this.#request.durationMs + LINGER_MS);
    response.writeHead(200, { 'Content-Type': 'application/x-ndjson' });
    await pipeline(this.#lines(response), response, { signal: closing }).catch(() =>
      response.destroy(),
    );
    clearTimeout(timer);
  }

  async *#lines(response: ServerResponse): AsyncGenerator<string> {
    const endMs = performance.now() + this.#request.durationMs;
    let refreshAtMs = 0;
    try {
      for (let isLast = false; !isLast && !response.destroyed; await delay(PAUSE_MS)) {
        const nowMs = performance.now();
        isLast = nowMs >= endMs;
        const batch: CaptureBatch = { links: [], names: [], packets: [], drops: [], warnings: [] };
        this.#read(batch, isLast);
        this.#follow(batch);
        if (nowMs >= refreshAtMs || isLast) {
          refreshAtMs = nowMs + REFRESH_MS;
          batch.names = this.#newNames();
        } else if (Object.values(batch).every(({ length }) => length === 0)) continue;
        yield `${JSON.stringify(batch)}\n`;
      }
    } finally {
      for (const { socket } of this.#links.values()) socket.close();
    }
  }

  /** Reads the interfaces in turn, so that a busy one does not hide the others. */
  #read({ packets, drops }: CaptureBatch, isLast: boolean): void {
    const queue = [...this.#links];
    const busy = new Set<Link>();
    let dataBytes = 0;
    for (const [id, link] of queue) {
      if (packets.length >= BATCH_PACKETS_MAX || dataBytes >= BATCH_DATA_BYTES_MAX) break;
      const read = link.socket.read(this.#request.snapBytes);
      if (read === undefined) continue;
      const { bytes, ...packet } = read;
      packets.push({ link: link.number, ...packet, base64: bytes.toString('base64') });
      dataBytes += bytes.length;
      busy.add(link);
      queue.push([id, link]);
      // Move the link to the end, so that it is read last in the next batch too.
      this.#links.delete(id);
      this.#links.set(id, link);
    }
    for (const { number, socket } of isLast ? this.#links.values() : busy) {
      const missed = socket.takeDrops() + (isLast ? socket.drain(1).length : 0);
      if (missed > 0) drops.push([number, missed]);
    }
  }

  /** Opens and closes sockets as endpoints come and go. */
  #follow({ links, warnings }: CaptureBatch): void {
    const wanted = localEndpoints(this.#swarm).filter((endpoint) => this.#isWanted(endpoint));
    const ids = new Set(wanted.map(({ saved }) => saved.id));
    for (const [id, { socket }] of this.#links) {
      if (ids.has(id)) continue;
      socket.close();
      this.#links.delete(id);
    }
    for (const endpoint of wanted) {
      const { id, ifname, addresses } = endpoint.saved;
      if (this.#links.has(id) || this.#skipped.has(id)) continue;
      const name = endpointName(endpoint);
      try {
        this.#links.set(id, { socket: this.#open(endpoint), number: this.#opened++ });
        links.push({
          name,
          description: `${ifname} in ${this.#network.spec.name}, ${addresses.join(' ')}`,
        });
      } catch (error) {
        this.#skipped.add(id);
        warnings.push(`${name} is not captured: ${errorMessage(error)}`);
      }
    }
  }

  #open({ netns, saved }: Attachment): RawSocket {
    if (this.#links.size >= LINKS_MAX)
      throw new Error(`more than ${LINKS_MAX} endpoints: choose some with --endpoint`);
    const { filter } = this.#request;
    const options = { link: saved.ifname, filter, bufferBytes: BUFFER_BYTES };
    return inNetnsOrHere(netns, () => RawSocket.onLink({ ...options, header: 'ethernet' }));
  }

  #isWanted(endpoint: Attachment): boolean {
    const { endpoints } = this.#request;
    if (endpoint.saved.networkId !== this.#network.id) return false;
    const names = [endpointName(endpoint), endpoint.assigned?.service?.name];
    return endpoints.length === 0 || endpoints.some((name) => names.includes(name));
  }

  #newNames(): CaptureBatch['names'] {
    const before = this.#names;
    this.#names = new Map();
    for (const { name, virtualIps } of this.#swarm.assignments.services)
      for (const { networkId, address } of virtualIps)
        if (networkId === this.#network.id && address !== undefined)
          this.#names.set(withoutPrefix(address), name);
    for (const { name, addresses } of endpointsOn(this.#swarm, this.#network.id))
      for (const address of addresses) this.#names.set(address, name);
    return this.#names
      .entries()
      .filter(([address, name]) => before.get(address) !== name)
      .toArray();
  }
}
