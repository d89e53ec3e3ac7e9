/** The content of a report or of a view of the status page. All strings are shown as text: callers escape nothing. */
export interface Page {
  readonly title: string;
  readonly subtitle?: string;
  readonly blocks: readonly Block[];
}

/**
 * Adjacent charts are arranged side by side. The browser program of `shoal ui` may be of another version. It draws the title of a kind that it
 * does not know, so each new kind is a `Chart`.
 */
export type Block =
  | { readonly kind: 'heading'; readonly text: string }
  | Text
  | { readonly kind: 'facts'; readonly facts: readonly Fact[] }
  | Table
  | HeatMap
  | Bars
  | Plot
  | NodeMap
  | Graph
  | Gantt
  | Lanes
  | LogChart;

export type Tone = 'good' | 'warning' | 'bad' | 'muted';

export type Cell =
  | string
  /** `view` links to a view of the status page. */
  | { readonly text: string; readonly tone?: Tone | undefined; readonly view?: string };

export type Fact = readonly [label: string, value: Cell];

export interface Text {
  readonly kind: 'text';
  readonly text: string;
  /** A tone puts the text in a box. */
  readonly tone?: Tone;
  /** They are listed in the box, below the text. */
  readonly details?: readonly Fact[];
}

export interface Table {
  readonly kind: 'table';
  readonly title?: string;
  readonly header: readonly string[];
  readonly rows: readonly (readonly Cell[])[];
  /** Shown instead of a table without rows. */
  readonly empty?: string;
}

interface Chart {
  readonly title: string;
  readonly unit: string;
}

/** A value for each ordered pair of `names`: `values[from][to]`, `null` if not measured. */
export interface HeatMap extends Chart {
  readonly kind: 'heat-map';
  readonly names: readonly string[];
  readonly values: readonly (readonly (number | null)[])[];
  readonly better: 'higher' | 'lower';
}

export interface Bars extends Chart {
  readonly kind: 'bars';
  readonly bars: readonly {
    readonly name: string;
    readonly value: number;
    /** A reference is a baseline, and is drawn in grey. */
    readonly isReference?: boolean;
    /** The samples are drawn as marks on the bar. */
    readonly samples?: readonly number[];
  }[];
}

/** Lines over a common axis: a timeline or a distribution. */
export interface Plot extends Chart {
  readonly kind: 'plot';
  readonly xLabel: string;
  /** Ascending numbers, or labels at equal distances. */
  readonly x: readonly number[] | readonly string[];
  /** `x` is in seconds since 1970, and is shown as the viewer's clock time. */
  readonly isTime?: boolean;
  /** `null` leaves a gap. */
  readonly series: readonly {
    readonly name: string;
    readonly values: readonly (number | null)[];
  }[];
  /** Shaded ranges of `x`, such as faults; a line if `from` equals `to`. */
  readonly bands?: readonly {
    readonly from: number;
    readonly to: number;
    /** Drawn above the curves. Keep it short, such as a number that a `Gantt` explains. */
    readonly label: string;
  }[];
  /** The top of a linear axis; by default, the largest value. */
  readonly yMax?: number;
  readonly isLogarithmic?: boolean;
  /** Takes the whole width of the page. */
  readonly isWide?: boolean;
}

/** Activities on a common axis from 0 to `end`, one per row. */
export interface Gantt extends Chart {
  readonly kind: 'gantt';
  readonly end: number;
  readonly rows: readonly GanttRow[];
}

export interface GanttRow {
  /** A short prefix of the label, such as `fault 2`. */
  readonly tag: string;
  readonly label: string;
  readonly result: Cell;
  /** The colour of the bars. A `bad` row starts expanded. */
  readonly tone: Tone;
  readonly spans: readonly { readonly from: number; readonly to: number }[];
  /** Shown when the row is expanded. */
  readonly lines: readonly string[];
}

export interface Span {
  readonly from: number;
  readonly to: number;
}

/** What each replica did, on a common axis from 0 to `end`. `core/lanes.ts` turns a lane into columns. */
export interface Lanes extends Chart {
  readonly kind: 'lanes';
  readonly end: number;
  readonly lanes: readonly Lane[];
  /** They are numbered from 1. `lanes` has the names of those that a fault was aimed at. */
  readonly faults: readonly LaneNote[];
  /** Each gets a row below the lanes. `lanes` has the names of those that it is about. */
  readonly findings: readonly LaneNote[];
  readonly legend: Readonly<Record<LaneState, string>>;
}

export interface LaneNote {
  readonly label: string;
  readonly spans: readonly Span[];
  readonly lanes: readonly string[];
}

/** `mixed` is a column that has both successes and failures. */
export type LaneState = 'ok' | 'lost' | 'failed' | 'unknown' | 'mixed' | 'down' | 'exit';

export interface Lane {
  readonly name: string;
  readonly result: Cell;
  /** They may overlap, and may have no length. */
  readonly spans: readonly (Span & { readonly state: Exclude<LaneState, 'mixed'> })[];
}

/** The kinds of paths on a map, from the best to the worst. */
export const LINK_KINDS = ['direct', 'relayed', 'lossy', 'cut'] as const;
export type LinkKind = (typeof LINK_KINDS)[number];

export interface MapNode {
  readonly name: string;
  readonly view: string;
  readonly isManager: boolean;
  readonly state: 'well' | 'troubled' | 'down';
}

/** Stands for all paths between two groups, or within one if `from` equals `to`. It has the kind of the worst. */
export interface MapLink {
  readonly from: number;
  readonly to: number;
  readonly kind: LinkKind;
  readonly label: string;
}

/** Nodes and the paths between them, from `mapMesh`. */
export interface NodeMap extends Chart {
  readonly kind: 'map';
  readonly groups: readonly { readonly count: number; readonly nodes: readonly MapNode[] }[];
  readonly links: readonly MapLink[];
}

/** Services and the flows between them. Two edges between the same nodes differ in their verdict. */
export interface Graph extends Chart {
  readonly kind: 'graph';
  readonly nodes: readonly {
    readonly name: string;
    readonly view?: string;
    /** A service's mode of network policy, and `other` for what is no service. */
    readonly mode: 'enforce' | 'audit' | 'open' | 'other';
    /** The graph is about this service. The other nodes are its neighbours. */
    readonly isChosen?: boolean;
  }[];
  /** The graphs that the reader can choose, this one among them. */
  readonly choices?: readonly {
    readonly text: string;
    readonly view: string;
    readonly isChosen: boolean;
  }[];
  readonly edges: readonly {
    /** The ends are indexes of nodes. */
    readonly from: number;
    readonly to: number;
    readonly verdict: 'allowed' | 'audited' | 'denied';
    readonly label: string;
  }[];
}

/** Lines that a program has written. */
export interface LogChart extends Chart {
  readonly kind: 'log';
  readonly lines: readonly string[];
}

export const textOf = (cell: Cell): string => (typeof cell === 'string' ? cell : cell.text);

/** Three significant digits, and all digits before the point: `0.0421`, `9.4`, `12,345`. */
export function formatNumber(value: number): string {
  if (Math.abs(value) < 999.5) return String(Number(value.toPrecision(3)));
  return Math.round(value).toLocaleString('en-US');
}

/** Views of the status page, by name. A service's view is `services/ID`, a node's `nodes/ID`, a stack's `stacks/NAME`, and a fleet's `fleets/NAME`. */
export const VIEWS = {
  overview: 'Overview',
  nodes: 'Nodes',
  networks: 'Networks',
  stacks: 'Stacks',
  services: 'Services',
  flows: 'Flows',
  ports: 'Ports',
  events: 'Events',
  control: 'Control plane',
} as const;

/** The HTML of the status page on the agent's API. */
export const PAGE_PATH = '/shoal/v1/ui';
/** The content of a view, as a `Page`; the query has `view` and `filter`. */
export const VIEW_PATH = `${PAGE_PATH}/view` as const;
/** A manager asks here for the use of resources and the history that it shows in a node's view. */
export const LOAD_PATH = `${PAGE_PATH}/load` as const;
