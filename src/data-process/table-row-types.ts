import type { TablesUpdate } from '../dataplane/overlay/index.js';
import type { BalanceRow } from './port-rows.js';

export type RowEntry<List extends `${string}Set` & keyof TablesUpdate> = TablesUpdate[List][number];
export type VipId = Pick<RowEntry<'vipsSet'>, 'vni' | 'serviceId'>;

/** The overlay's tables: the entries of a `TablesUpdate`, with keys in place of indexes. */
export interface TableRowTypes {
  /** This table has a single row. */
  ownAddresses: NonNullable<TablesUpdate['ownAddresses']>;
  vteps: Omit<RowEntry<'vtepsSet'>, 'index'>;
  /** Node ids, by the key of the VTEP. */
  encryptedPeers: string;
  segments: Omit<RowEntry<'segmentsSet'>, 'floodList'> & { readonly floodList: readonly string[] };
  /** The key is the id of the attachment. */
  overlayPorts: Omit<RowEntry<'portsSet'>, 'index'>;
  fdb: Omit<RowEntry<'fdbSet'>, 'port' | 'vtep'> & {
    readonly port?: string | undefined;
    readonly vtep?: string | undefined;
  };
  neighbors: RowEntry<'neighborsSet'>;
  senders: RowEntry<'sendersSet'>;
  vips: Omit<RowEntry<'vipsSet'>, 'balance' | 'backends'> & { readonly balance: BalanceRow };
  vipBackends: VipId & { readonly backend: RowEntry<'vipsSet'>['backends'][number] };
}
