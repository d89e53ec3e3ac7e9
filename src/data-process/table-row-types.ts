import type { TablesUpdate } from '../dataplane/overlay/index.js';
import type { BalanceRow } from './port-rows.js';

export type Entry<List extends `${string}Set` & keyof TablesUpdate> = TablesUpdate[List][number];
export type VipId = Pick<Entry<'vipsSet'>, 'vni' | 'serviceId'>;

/** The overlay's tables: the entries of a `TablesUpdate`, with keys in place of indexes. */
export interface TableRowTypes {
  /** This table has a single row. */
  ownAddresses: NonNullable<TablesUpdate['ownAddresses']>;
  vteps: Omit<Entry<'vtepsSet'>, 'index'>;
  /** Node ids, by the key of the VTEP. */
  encryptedPeers: string;
  segments: Omit<Entry<'segmentsSet'>, 'floodList'> & { readonly floodList: readonly string[] };
  /** The key is the id of the attachment. */
  overlayPorts: Omit<Entry<'portsSet'>, 'index'>;
  fdb: Omit<Entry<'fdbSet'>, 'port' | 'vtep'> & {
    readonly port?: string | undefined;
    readonly vtep?: string | undefined;
  };
  neighbors: Entry<'neighborsSet'>;
  senders: Entry<'sendersSet'>;
  vips: Omit<Entry<'vipsSet'>, 'balance' | 'backends'> & { readonly balance: BalanceRow };
  vipBackends: VipId & { readonly backend: Entry<'vipsSet'>['backends'][number] };
}
