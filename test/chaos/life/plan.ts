/** Chooses steps. A step is one operation, and the faults that meet it. */
import type { Prng } from '../../../src/base/prng.ts';
import { canJoin, FAULT_NAMES, type FaultName, findFault } from './faults.ts';
import { DUTIES, type Duty, HOSTS, type Host, MANAGERS } from './names.ts';
import { findOperation, OPERATION_NAMES, type OperationName } from './operations.ts';

export interface Step {
  readonly operation: OperationName;
  readonly via: Host;
  readonly subject: Host;
  /** All that have a host have the same, because the swarm survives the loss of only one manager. */
  readonly faults: readonly FaultName[];
  readonly victim: Host | Duty;
  /** The faults begin this long after the operation, or before it if the number is negative. */
  readonly offsetSeconds: number;
  readonly faultSeconds: number;
  /** If this is not 0, the first command that runs for so long is interrupted, and then repeated. */
  readonly interruptSeconds: number;
}

/** The times lie on both sides of the swarm's timers: 20 s until tasks are replaced, and a minute of grace. */
const FAULT_SECONDS = [2, 8, 8, 8, 15, 30, 30, 75];
const OFFSET_SECONDS = [-4, -1, 0, 1, 1, 2, 3, 5];
const INTERRUPT_SECONDS = [0, 0, 0, 0, 0, 1, 2, 4];

const SEEDED_NAMES = OPERATION_NAMES.filter((name) => !findOperation(name).isExplicit);

const formatPair = (operation: string, fault: string) => `${operation}+${fault}`;
export const listPairs = ({ operation, faults }: Step) =>
  faults.map((fault) => formatPair(operation, fault));
const faultsOf = (operation: OperationName) =>
  FAULT_NAMES.filter((name) => operation !== 'upgrade' || !findFault(name).onlyOn);
export const ALL_PAIRS = SEEDED_NAMES.flatMap((operation) =>
  faultsOf(operation).map((fault) => formatPair(operation, fault)),
);

/** The first steps with a fault aim it, and let it outlast those timers, so that a short run has its worst case too. */
const WORST_CASES = 2;
const LONG_SECONDS_MIN = 30;
const HOST_FAULTS_MAX = 3;

/** Prefers the operation with the most pairs that are not covered, and among those pairs the rarest faults. */
export function chooseStep(prng: Prng, covered: ReadonlySet<string>, isFirst: boolean): Step {
  const pick = <Item>(items: readonly Item[]) => items[prng.nextBelow(items.length)] as Item;
  const listMissing = (operation: OperationName) =>
    faultsOf(operation).filter((fault) => !covered.has(formatPair(operation, fault)));
  const [other = 'deploy'] = prng
    .shuffle(SEEDED_NAMES.filter((name) => name !== 'upgrade'))
    .sort((a, b) => listMissing(b).length - listMissing(a).length);
  const operation = isFirst && listMissing('upgrade').length > 0 ? 'upgrade' : other;
  const countMet = (fault: FaultName) =>
    SEEDED_NAMES.filter((name) => covered.has(formatPair(name, fault))).length;
  const missing = prng.shuffle(listMissing(operation)).sort((a, b) => countMet(a) - countMet(b));
  const via = pick(MANAGERS);
  const subject = pick(HOSTS.filter((host) => host !== via));
  const outside = missing.find((name) => findFault(name).isOutside);
  const first = missing.find((name) => !findFault(name).isOutside) ?? outside ?? pick(FAULT_NAMES);
  const { aimsAt = DUTIES, seconds = FAULT_SECONDS } = findFault(first);
  const isWorst = operation !== 'upgrade' && countMet(first) < WORST_CASES;
  const aimed = pick(aimsAt);
  const faults = [first];
  for (const name of isWorst ? [] : missing)
    if (faults.length < HOST_FAULTS_MAX && faults.every((one) => canJoin(one, name)))
      faults.push(name);
  if (outside !== undefined && outside !== first) faults.push(outside);
  return {
    operation,
    via,
    subject,
    faults,
    victim: isWorst ? aimed : pick([via, subject, pick(HOSTS), aimed, aimed, aimed]),
    offsetSeconds: pick(OFFSET_SECONDS),
    faultSeconds: pick(seconds.filter((length) => !isWorst || length >= LONG_SECONDS_MIN)),
    interruptSeconds: pick(INTERRUPT_SECONDS),
  };
}

/** Returns a text such as `drain+cut-link,via=a,subject=d,victim=home,after=1,for=8,interrupt=0`. */
export const formatStep = (step: Step) =>
  `${[step.operation, ...step.faults].join('+')},via=${step.via},subject=${step.subject},victim=${step.victim}` +
  `,after=${step.offsetSeconds},for=${step.faultSeconds},interrupt=${step.interruptSeconds}`;

/** Reads the text of `formatStep`, in which all settings may be left out. @throws Error */
export function parseStep(text: string): Step {
  const [names = '', ...settings] = text.split(',');
  const [operation = '', ...faults] = names.split('+');
  const defaults = { via: 'a', subject: 'd', victim: 'b', after: '0', for: '8', interrupt: '0' };
  const values = { ...defaults };
  const among = <Name extends string>(name: string, known: readonly Name[]): Name => {
    if (known.includes(name as Name)) return name as Name;
    throw new Error(`the step '${text}' has '${name}' instead of one of ${known.join(', ')}`);
  };
  const readSeconds = (value: string, min = 0) => {
    if (/^-?\d{1,4}$/.test(value) && Number(value) >= min) return Number(value);
    throw new Error(
      `the step '${text}' has '${value}' instead of a number of seconds from ${min} to 9999`,
    );
  };
  const given = settings.map((setting) => setting.split('='));
  if (new Set(given.map(([key]) => key)).size < given.length)
    throw new Error(`the step '${text}' has a setting twice: give each once`);
  for (const [key = '', value = ''] of given)
    values[among(key, Object.keys(defaults) as (keyof typeof defaults)[])] = value;
  const via = among(values.via, MANAGERS);
  return {
    operation: among(operation, OPERATION_NAMES),
    via,
    subject: among(
      values.subject,
      HOSTS.filter((host) => host !== via),
    ),
    faults: faults.map((fault) => among(fault, FAULT_NAMES)),
    victim: among(values.victim, [...HOSTS, ...DUTIES]),
    offsetSeconds: readSeconds(values.after, -9999),
    faultSeconds: readSeconds(values.for),
    interruptSeconds: readSeconds(values.interrupt),
  };
}

/**
 * Returns the shortest list that still fails, as far as `hasTime` lets it look. The last step has failed, and is kept.
 * Each attempt costs a new site, so the likeliest comes first: that step alone.
 */
export async function shrinkSteps(
  steps: readonly Step[],
  fails: (steps: readonly Step[]) => Promise<boolean>,
  hasTime: () => boolean,
): Promise<readonly Step[]> {
  let best = steps;
  const attempt = async (shorter: readonly Step[]) => {
    const hasFailed = hasTime() && (await fails(shorter));
    if (hasFailed) best = shorter;
    return hasFailed;
  };
  for (let size = best.length - 1; size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2))
    for (let from = 0; from < best.length - 1;) {
      const end = Math.min(from + size, best.length - 1);
      if (!(await attempt(best.toSpliced(from, end - from)))) from = end;
    }
  for (const [i, { faults, interruptSeconds }] of best.entries()) {
    const change = (fields: Partial<Step>) => best.with(i, { ...(best[i] as Step), ...fields });
    for (const fault of faults)
      await attempt(change({ faults: best[i]?.faults.filter((one) => one !== fault) ?? [] }));
    if (interruptSeconds > 0) await attempt(change({ interruptSeconds: 0 }));
  }
  return best;
}
