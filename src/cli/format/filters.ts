import { Option } from 'commander';
import { listChoices } from '../../base/list-some.ts';
import { TASK_STATES } from '../../model/service-model.ts';
import type { RequestFilters } from '../client/swarm-api.ts';
import { usage } from '../error.ts';
import { collect } from '../flags.ts';

/** Each key has its fixed values. A key without any takes all texts. */
type FilterKeys = Readonly<Record<string, readonly string[]>>;

const COMMON = { id: [], label: [], name: [] };

export const FILTER_KEYS = {
  service: { ...COMMON, mode: ['replicated', 'global', 'replicated-job', 'global-job'] },
  task: { ...COMMON, 'desired-state': TASK_STATES, node: [] },
  node: {
    ...COMMON,
    membership: ['accepted', 'pending'],
    'node.label': [],
    role: ['manager', 'worker'],
  },
  network: {
    ...COMMON,
    dangling: ['true', 'false', '1', '0'],
    driver: [],
    scope: ['swarm', 'global', 'local'],
    type: ['custom', 'builtin'],
  },
  prune: { label: [], 'label!': [], until: [] },
  blob: COMMON,
} satisfies Record<string, FilterKeys>;

export type FilterKind = keyof typeof FILTER_KEYS;

/** Docker's API has these keys for some lists, and its manual omits them. The agent evaluates them. */
const UNLISTED_KEYS = ['_up-to-date', 'names', 'runtime', 'service'];

/** `--filter` checks its keys and values itself, because the API names no choices, and matches nothing for some wrong values. */
export class FilterOption extends Option {
  readonly keys: ReadonlyMap<string, readonly string[]>;

  constructor(flags: string, kind: FilterKind) {
    const keys: FilterKeys = FILTER_KEYS[kind];
    const names = Object.keys(keys).sort();
    super(`${flags} <key=value>`, `filter by ${listChoices(names)}; repeatable`);
    this.keys = new Map(names.map((name) => [name, keys[name] ?? []]));
    this.argParser((pair: string, all: readonly string[] | undefined) => {
      if (pair !== '') this.#check(...splitFilter(pair));
      return collect(pair, all);
    });
  }

  #check(key: string, value: string): void {
    if (UNLISTED_KEYS.includes(key)) return;
    const values = this.keys.get(key);
    if (values === undefined)
      throw usage(`invalid filter '${key}': use ${listChoices([...this.keys.keys()])}`);
    // The API ignores the case of a state, and of no other value.
    if (
      values.length > 0 &&
      !values.includes(key === 'desired-state' ? value.toLowerCase() : value)
    )
      throw usage(`invalid filter '${key}=${value}': ${key} must be ${listChoices(values)}`);
  }
}

function splitFilter(pair: string): [key: string, value: string] {
  const at = pair.indexOf('=');
  if (at < 0) throw usage(`--filter must be KEY=VALUE, such as name=web, not '${pair}'`);
  return [pair.slice(0, at).trim().toLowerCase(), pair.slice(at + 1).trim()];
}

export function parseFilterFlags(flags: { readonly filter?: readonly string[] }): RequestFilters {
  const filters = new Map<string, string[]>();
  for (const [key, value] of (flags.filter ?? []).filter(Boolean).map(splitFilter))
    filters.set(key, [...(filters.get(key) ?? []), value]);
  return Object.fromEntries(filters);
}
