import type { ByteMap } from '../../../kernel/core/mirror.ts';
import {
  CONSTANTS,
  decode,
  encode,
  type Fields,
  indexKey,
  type MapName,
  offsetsOf,
} from '../../../kernel/wire/layout.ts';
import { PROTOCOL_UDP } from '../../../wire/ipv4.ts';
import { encodeClient } from '../wire/allowed-range.ts';
import { type FlowKey, FlowPacket } from '../wire/flow-packet.ts';

const STATE_OFFSET = offsetsOf('flow').state;
const QUOTAS = { flows: CONSTANTS.QUOTA_FLOWS, returns: CONSTANTS.QUOTA_RETURNS } as const;
/** UDP's share of the maps of established entries. */
const UDP_SHARE = 0.5;

/** The programs change this map too, so it is read from the kernel each time. */
interface LiveMap extends ByteMap {
  get(key: Buffer): Buffer | undefined;
  /** Yields at least each entry that exists during the whole iteration. */
  batches(): Iterable<readonly (readonly [Buffer, Buffer])[]>;
}

export type FlowMaps = Readonly<Record<MapName, LiveMap>>;
export type Flow = Fields<'flow'>;

export interface FoundFlow {
  readonly key: FlowKey;
  readonly flow: Flow;
}

/** Returns whether this is a direct connection, which became a flow only because a flow to a VIP had its ports. */
export const isDirectFlow = (flow: Flow): boolean => flow.backend === 0;

type Side = Pick<FlowKey, 'server' | 'client_port' | 'server_port'>;

const withSide = (key: FlowKey, { server, client_port, server_port }: Side): FlowKey => ({
  ...key,
  server,
  client_port,
  server_port,
});

/**
 * Reads and deletes the flows that the programs keep; ../../../kernel/bpf/flows.h describes the maps.
 *
 * Each table is three maps. A flow begins in a small LRU map, `new_…` or `udp_…`, and is copied to the hash map when it
 * is established, so a look-up tries all and a deletion clears all.
 */
export class FlowStore {
  readonly #maps: FlowMaps;

  constructor(maps: FlowMaps) {
    this.#maps = maps;
  }

  find(key: FlowKey): FoundFlow | undefined {
    const bytes = this.#get('flows', key);
    return bytes && { key, flow: decode('flow', bytes) };
  }

  /** @param key The key of a packet that a backend has sent. */
  findByReply(key: FlowKey): FoundFlow | undefined {
    const bytes = this.#get('replies', key);
    const reply = bytes && decode('reply', bytes);
    const found = reply && this.find(withSide(key, reply));
    return found?.flow.id === reply?.id ? found : undefined;
  }

  /** Returns the source and destination port of a fragmented packet, once its first fragment has passed. */
  findFragmentPorts(key: FlowKey): readonly [number, number] | undefined {
    const bytes = this.#maps.fragmented.get(encode('flow_key', key));
    return bytes && [bytes.readUInt16BE(0), bytes.readUInt16BE(2)];
  }

  serviceOf(key: FlowKey, isPublished: boolean): Fields<'service_id'> | undefined {
    const find = (fields: Partial<Fields<'frontend'>>) =>
      this.#maps.frontends.get(encode('frontend', fields));
    const port = { port: key.server_port, protocol: key.protocol };
    const findAllowing = (server: readonly number[]) =>
      key.protocol === PROTOCOL_UDP
        ? this.#maps.allowed_ranges.get(encodeClient(server, key.server_port, key.client))
        : undefined;
    const bytes = isPublished
      ? (find(port) ??
        find({ ...port, address: key.server }) ??
        findAllowing([]) ??
        findAllowing(key.server))
      : find({ vni: this.vniOf(key.veth) ?? 0, address: key.server });
    return bytes && decode('service_id', bytes);
  }

  /** Returns `undefined` if the attachment is gone. */
  vniOf(veth: number): number | undefined {
    const bytes = this.#maps.ports.get(indexKey(veth));
    return bytes && decode('port', bytes).vni;
  }

  hasNeighbor(vni: number, address: readonly number[]): boolean {
    return this.#maps.neighbors.get(encode('neighbor_key', { vni, address })) !== undefined;
  }

  /** Returns the flow's first frame for another attempt, or `undefined` if a later flow has taken its slot. */
  firstFrame({ id }: Flow): Buffer | undefined {
    const frame = this.#maps.firsts.get(indexKey(id % CONSTANTS.FIRST_FRAMES));
    return frame?.readUInt32LE() === id ? FlowPacket.read(frame)?.finish() : undefined;
  }

  /** @returns False if a new flow has taken the key. */
  delete({ key, flow }: FoundFlow): boolean {
    if (this.find(key)?.flow.id !== flow.id) return false;
    const back = withSide(key, flow);
    if (this.findByReply(back)?.flow.id === flow.id)
      this.deleteKey('replies', encode('flow_key', back));
    this.deleteKey('flows', encode('flow_key', key));
    return true;
  }

  deleteKey(table: 'flows' | 'replies' | 'returns', key: Buffer): void {
    this.#maps[`new_${table}`].delete(key);
    this.#maps[`udp_${table}`].delete(key);
    this.#maps[table].delete(key);
  }

  /** Sets UDP's share of the maps of established flows. */
  confineUdp(flowsMax: number): void {
    for (const table of ['flows', 'returns'] as const)
      this.#changeQuota(table, { max: Math.ceil(flowsMax * UDP_SHARE) });
  }

  /**
   * The programs only count UDP entries up, so each sweep counts them anew.
   *
   * @returns Takes the number that the sweep has found, and adds the entries that were made since this call.
   */
  recountUdp(table: keyof typeof QUOTAS): (found: number) => void {
    const before = this.#readQuota(table).used;
    return (found) => {
      const added = (this.#readQuota(table).used - before) >>> 0;
      this.#changeQuota(table, { used: found + added });
    };
  }

  /** Yields the open flows in batches. A flow that is established meanwhile may come twice. */
  *open(): Iterable<FoundFlow[]> {
    for (const name of ['new_flows', 'udp_flows', 'flows'] as const)
      for (const batch of this.#maps[name].batches())
        yield batch.flatMap(([key, value]) => {
          // On a busy port most entries are closed, and decoding them would take a third of a second.
          if (value.readUInt16LE(STATE_OFFSET) === CONSTANTS.FLOW_CLOSED) return [];
          const flow = decode('flow', value);
          if (flow.id === 0) return [];
          const isCopy =
            name !== 'flows' &&
            flow.state === CONSTANTS.FLOW_ESTABLISHED &&
            this.#maps.flows.get(key);
          return isCopy ? [] : { key: decode('flow_key', key), flow };
        });
  }

  returnPaths(): ReturnType<LiveMap['batches']> {
    return this.#maps.returns.batches();
  }

  #get(table: 'flows' | 'replies', key: FlowKey): Buffer | undefined {
    const bytes = encode('flow_key', key);
    return (
      this.#maps[table].get(bytes) ??
      (key.protocol === PROTOCOL_UDP ? this.#maps[`udp_${table}`].get(bytes) : undefined) ??
      this.#maps[`new_${table}`].get(bytes)
    );
  }

  #readQuota(table: keyof typeof QUOTAS): Fields<'udp_quota'> {
    return decode('udp_quota', this.#maps.udp_quotas.get(indexKey(QUOTAS[table])) as Buffer);
  }

  #changeQuota(table: keyof typeof QUOTAS, change: Partial<Fields<'udp_quota'>>): void {
    const quota = encode('udp_quota', { ...this.#readQuota(table), ...change });
    this.#maps.udp_quotas.set(indexKey(QUOTAS[table]), quota);
  }
}
