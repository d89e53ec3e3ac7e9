/** What the agent and its proxy process exchange. See docs/adr/0031. */

import { entryOf, setOrDelete } from '../../../base/collections.js';
import type { NamedEndpoint, NamedService } from '../../../dataplane/names/index.js';
import type { EndpointIdentity, OwnerState } from '../../../dataplane/overlay/index.js';
import type {
  FlowItem,
  HostModePort,
  IngressEndpoint,
  PortState,
  PortStats,
} from '../../../dataplane/services/index.js';
import type { IngressStats } from '../../../dataplane/services/proxy/index.js';
import type { IngressDriverConfig } from '../ingress-driver.js';
import type { NameTotals } from '../name-servers.js';
import type { ServiceRow } from './port-rows.js';

/** Version of `RowTypes`. An agent replaces a process of another version. */
export const ROWS_FORMAT = 2;
/** An agent inherits the rows of these versions. Format 1 has services where 2 has `published`, which no agent reads back. */
export const INHERITED_FORMATS: readonly number[] = [1, 2];

/** The id and the name of a network, separated by a space. */
type NetworkLabel = string;

export interface BackendRow extends IngressEndpoint {
  /** Only stored for the next agent. Absent if the task's agent or the row is older than this field. */
  readonly identity?: EndpointIdentity;
}

/** The whole input of the proxy process, by table. */
export interface RowTypes {
  /** One row. */
  ports: {
    readonly published?: readonly ServiceRow[];
    /** The proxy passes these two to `Ingress.update`, which describes them. */
    readonly ingressSubnets?: readonly string[] | undefined;
    readonly detours?: number | undefined;
    /** Only stored for the next agent. */
    readonly hostPorts: readonly HostModePort[];
  };
  /** One row: what carries the ingress network. `down`: the agent will, once it has attached the host again. */
  overlay: 'kernel' | 'agent' | 'down';
  backends: BackendRow;
  services: { readonly network: NetworkLabel; readonly service: NamedService };
  endpoints: { readonly network: NetworkLabel; readonly endpoint: NamedEndpoint };
  /** By identity of the namespace. */
  resolvers: {
    readonly netns: string | undefined;
    readonly networks: readonly NetworkLabel[];
    readonly serviceId: string | undefined;
    readonly hasUpstreams: boolean;
    /** The `--dns` of the task or container. */
    readonly requested: readonly string[];
    /** Set for a task without an overlay. Only stored for the next agent. */
    readonly taskId?: string;
  };

  // Only stored for the next agent.
  members: OwnerState;
  /** Endpoint records of other nodes, by `NETWORK OWNER KEY`. */
  records: string;
  /** Of published ports. `agent`: the kernel path's; `ended`: those of earlier agents and proxy processes. */
  counters: readonly PortStats[];
}

export type Table = keyof RowTypes;

/** Without a row: deletes it. */
export type RowChange = {
  [T in Table]: { readonly table: T; readonly key: string; readonly row?: RowTypes[T] | undefined };
}[Table];

export class Rows {
  readonly #tables = new Map<Table, Map<string, unknown>>();

  constructor(changes: readonly RowChange[] = []) {
    for (const change of changes) this.apply(change);
  }

  /** Whether they ask for any socket. */
  get needSockets(): boolean {
    return this.hasPorts || this.of('resolvers').size > 0;
  }

  get hasPorts(): boolean {
    return (this.of('ports').get('')?.published?.length ?? 0) > 0;
  }

  of<T extends Table>(table: T): ReadonlyMap<string, RowTypes[T]> {
    return this.#table(table) as Map<string, RowTypes[T]>;
  }

  apply({ table, key, row }: RowChange): void {
    setOrDelete(this.#table(table), key, row);
  }

  /** The changes that turn `before` into these rows. */
  changesFrom(before = new Rows()): RowChange[] {
    const deleted = before.#all().filter(({ table, key }) => !this.of(table).has(key));
    return [...deleted.map(({ table, key }) => ({ table, key })), ...this.#all()];
  }

  #all(): RowChange[] {
    return [...this.#tables].flatMap(([table, rows]) =>
      Array.from(rows, ([key, row]) => ({ table, key, row }) as RowChange),
    );
  }

  #table(table: Table): Map<string, unknown> {
    return entryOf(this.#tables, table, () => new Map());
  }
}

/** The command line argument of a proxy process, as JSON. */
export interface ProxySettings extends IngressDriverConfig {
  readonly socketStem: string;
  readonly dataDir: string;
  /** The node and its network namespace. */
  readonly owner: string;
}

export interface Command {
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

export interface Hello {
  readonly settings: ProxySettings;
  readonly version: string;
  readonly format: number;
  readonly rows: readonly RowChange[];
}

export interface ProxyStats {
  readonly ingress: IngressStats;
  readonly names: NameTotals;
}

/** All but `update` and `stage` are also sent to processes of other versions, and may only be extended. */
export interface ProxyCalls {
  /** Makes the caller the process's agent. */
  hello(): Hello;
  /** @param flows The result of the predecessor's `retire`. */
  update(changes: readonly RowChange[], flows: readonly FlowItem[]): Promise<void>;
  /** Rows to serve if the agent ends before its first `update`: the predecessor may be retired by then. */
  stage(changes: readonly RowChange[]): void;
  stats(): ProxyStats;
  flows(query: { service: string | undefined; countMax: number }): {
    total: number;
    flows: FlowItem[];
  };
  flowsTo(taskIds: readonly string[]): number[];
  /** The overlay reaches tasks again: waiting connections go on, and idle ones send a probe. */
  resume(): void;
  /** Starts a process that inherits all listening sockets. @returns Its pid. */
  spawn(command: Command): Promise<number>;
  /** Closes the listening sockets; the process exits after its last connection. @returns The UDP flows. */
  retire(): Promise<readonly FlowItem[]>;
}

export interface AgentCalls {
  log(level: 'info' | 'warn' | 'error', fields: object, message: string): void;
  /** Where the process listens. Sent when that changes, and before the answer to an `update` of the ports. */
  ports(states: readonly PortState[]): void;
  /** The last counters of a retired process. */
  finished(stats: ProxyStats): void;
}
