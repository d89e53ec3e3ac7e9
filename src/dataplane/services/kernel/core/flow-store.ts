import type { ByteMap } from '../../../kernel/core/mirror.js';
import {
  CONSTANTS,
  decode,
  encode,
  type Fields,
  indexKey,
  type MapName,
  offsetsOf,
} from '../../../kernel/wire/layout.js';
import { type FlowKey, FlowPacket } from '../wire/flow-packet.js';

const STATE_OFFSET = offsetsOf('flow').state;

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
 * Each table is a pair of maps. A flow begins in the small LRU map `new_…` and is copied to the hash map when it is
 * established, so a look-up tries both and a deletion clears both.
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
    const bytes = isPublished
      ? (find(port) ?? find({ ...port, address: key.server }))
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
    this.#maps[table].delete(key);
  }

  /** Yields the open flows in batches. A flow that is established meanwhile may come twice. */
  *open(): Iterable<FoundFlow[]> {
    for (const name of ['new_flows', 'flows'] as const)
      for (const batch of this.#maps[name].batches())
        yield batch.flatMap(([key, value]) => {
          // On a busy port most entries are closed, and decoding them would take a third of a second.
          if (value.readUInt16LE(STATE_OFFSET) === CONSTANTS.FLOW_CLOSED) return [];
          const flow = decode('flow', value);
          if (flow.id === 0) return [];
          const isCopy =
            name === 'new_flows' &&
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
    return this.#maps[table].get(bytes) ?? this.#maps[`new_${table}`].get(bytes);
  }
}
