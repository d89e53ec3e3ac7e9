import { type HostState, hasNftables, isPlainName } from '../../../dataplane/host/index.ts';
import {
  forwardTable,
  type MovedConnection,
  type MoveTable,
  muteTable,
  ownTable,
} from '../core/move-tables.ts';
import type { FloatingSite } from '../core/sites.ts';

const OWNER = 'moves of floating addresses';

/** The host has this address on its link, or parked. */
export interface AddressMove {
  readonly address: string;
  readonly site: FloatingSite | undefined;
  readonly isParked: boolean;
  readonly forwardTo: number | undefined;
  listConnections(): readonly MovedConnection[];
}

type UsableSite = Exclude<FloatingSite, { link?: undefined }>;

/** Keeps the nftables tables of the addresses that are moving. */
export class Moves {
  readonly #host: HostState;
  /** The key of these maps is the address. A parked address stays muted while its link is away, and has its last site. */
  #sites = new Map<string, UsableSite>();
  #older = new Map<string, { readonly since: string; readonly all: readonly MovedConnection[] }>();
  #loaded: { readonly text: string; readonly error: string | undefined } | undefined;

  constructor(host: HostState) {
    this.#host = host;
  }

  /** @returns Whether the tables are in place. */
  async apply(moves: readonly AddressMove[]): Promise<boolean> {
    const sited = moves.flatMap((move) => {
      const site = move.site?.link === undefined ? this.#sites.get(move.address) : move.site;
      return site === undefined ? [] : { ...move, ...site };
    });
    this.#sites = new Map(
      sited.map(({ address, link, ownAddress }) => [address, { link, ownAddress }]),
    );
    const mutes = sited.flatMap(({ address, ownAddress, isParked }) =>
      isParked && !address.includes(':') ? muteTable(address, ownAddress) : [],
    );
    const forwards = sited.flatMap(({ forwardTo, ...move }) =>
      forwardTo === undefined || move.site?.link === undefined || !isPlainName(move.link.name)
        ? []
        : { ...move, forwardTo, own: ownTable(move.address, move.link) },
    );
    const listTables = () => [
      ...mutes,
      ...forwards.flatMap(({ address, link, forwardTo, own }) => {
        const older = this.#older.get(address);
        return older?.since === own.body
          ? [own, forwardTable(address, link, forwardTo, older.all)]
          : own;
      }),
    ];
    if (mutes.length + forwards.length > 0 && !(await hasNftables())) return false;
    // The older connections are listed once the new ones are being noted, so that none is missed.
    await this.#load(listTables());
    this.#older = new Map(
      forwards.map(({ address, own, listConnections }) => {
        const known = this.#older.get(address);
        return [
          address,
          known?.since === own.body ? known : { since: own.body, all: listConnections() },
        ];
      }),
    );
    return this.#load(listTables());
  }

  async #load(tables: readonly MoveTable[]): Promise<boolean> {
    const text = JSON.stringify(tables);
    if (text !== this.#loaded?.text)
      this.#loaded = { text, error: await this.#host.want(OWNER, tables) };
    return this.#loaded.error === undefined;
  }
}
