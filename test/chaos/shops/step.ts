/** A step is one operation and the faults that meet it, written as `OPERATION[+FAULT...][,SETTING=VALUE...]`. */
import { FAULT_NAMES, type FaultName, findFault } from './faults.ts';
import {
  CONSOLE,
  findService,
  isStore,
  NODES,
  SERVICE_NAMES,
  SHOPS,
  SITES,
  siteOf,
} from './names.ts';
import { uplinksOf } from './network.ts';
import { OPERATION_NAMES, type OperationName } from './operations.ts';

/** The first value of each setting is its default. */
const CHOICES = {
  service: SERVICE_NAMES,
  change: ['settings', 'image', 'secret'],
  broken: ['nowhere', 'everywhere', ...SITES],
  crash: ['at-start', 'late'],
  canary: ['none', ...SHOPS],
  action: ['rollback', 'pause'],
  victim: [...NODES.filter((node) => node !== CONSOLE).toReversed(), 'spared'],
  when: ['start', 'before', 'download', 'switch', 'end'],
} as const;
const SECONDS = { after: 0, for: 30, apart: 0 };

type Settings = { readonly [Key in keyof typeof CHOICES]: (typeof CHOICES)[Key][number] } & {
  readonly [Key in keyof typeof SECONDS]: number;
};

export interface Step extends Settings {
  readonly operation: OperationName;
  /** They begin in this order, and end in the opposite one; with `apart`, in the same one. */
  readonly faults: readonly FaultName[];
}

const DEFAULTS = {
  ...Object.fromEntries(Object.entries(CHOICES).map(([key, [first]]) => [key, first])),
  ...SECONDS,
} as Settings;
const KEYS = Object.keys(DEFAULTS) as (keyof Settings)[];

export const makeStep = (fields: Partial<Step>): Step => ({
  operation: 'release',
  faults: [],
  ...DEFAULTS,
  ...fields,
});

/** Leaves out the settings that have their defaults. */
export function formatStep(step: Step): string {
  const settings = KEYS.filter((key) => step[key] !== DEFAULTS[key]);
  const names = [step.operation, ...step.faults].join('+');
  return [names, ...settings.map((key) => `${key}=${step[key]}`)].join(',');
}

/** @throws Error */
export function parseStep(text: string): Step {
  const reject = (reason: string): never => {
    throw new Error(`the step '${text}' ${reason}`);
  };
  const among = <Name extends string>(name: string, known: readonly Name[]): Name =>
    known.find((one) => one === name) ??
    reject(`has '${name}' instead of one of ${known.join(', ')}`);
  const [names = '', ...settings] = text.split(',');
  const [operation = '', ...faults] = names.split('+');
  const values = new Map<string, string | number>();
  for (const [name = '', value = ''] of settings.map((setting) => setting.split('='))) {
    const key = among(name, KEYS);
    if (values.has(key)) reject(`has ${key} twice`);
    if (key !== 'after' && key !== 'for' && key !== 'apart')
      values.set(key, among(value, CHOICES[key]));
    else if (/^\d{1,3}$/.test(value)) values.set(key, Number(value));
    else reject(`has '${value}' instead of a number of seconds from 0 to 999`);
  }
  const step = makeStep({
    ...Object.fromEntries(values),
    operation: among(operation, OPERATION_NAMES),
    faults: faults.map((fault) => among(fault, FAULT_NAMES)),
  });
  if (step.canary !== 'none' && !findService(step.service).isFleet)
    reject(`has a canary, but ${step.service} is not a fleet`);
  if (
    step.crash === 'late' &&
    (step.canary === 'none' || ![step.canary, 'everywhere'].includes(step.broken))
  )
    reject('has crash=late, which needs a canary at which the version is broken');
  if (step.change === 'secret' && step.service !== 'postgres')
    reject(`has change=secret, but ${step.service} has no secret`);
  if (step.change === 'secret' && step.broken !== 'nowhere')
    reject('has change=secret, which needs a version that works');
  if (step.operation === 'restore' && !isStore(step.service))
    reject(`is a restore, but ${step.service} is not a data store`);
  const isSpared = step.victim === 'spared';
  if (isSpared && step.when !== 'end') reject('has victim=spared, which needs when=end');
  const uplinks = isSpared ? 0 : uplinksOf(siteOf(step.victim)).length;
  const unfit = step.faults.find((name) => (findFault(name).uplinksMin ?? 0) > uplinks);
  if (unfit !== undefined) reject(`has ${unfit}, but the victim ${step.victim} has no such link`);
  const misplaced = step.faults.find((name) => findFault(name).needsManager);
  if (misplaced !== undefined && (isSpared || siteOf(step.victim) !== 'cloud'))
    reject(`has ${misplaced}, but the victim ${step.victim} is not a manager`);
  if (step.faults.includes('drain-two') && step.victim !== findService('postgres').node)
    reject('has drain-two, which needs the node of postgres as its victim');
  return step;
}
