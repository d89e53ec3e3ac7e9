import { writeFileSync } from 'node:fs';
import { progress, readOptions, refuse } from '../../support/command-line.ts';
import {
  ENGINE_TOOLS,
  requireRoot,
  requireTools,
  whyMissing,
} from '../../support/require-tools.ts';
import { CLASSIC_STATEMENTS, ClassicTarget } from './classic.ts';
import { engineStatements } from './engine.ts';
import { EngineTarget } from './engine-target.ts';
import { Difference, type Statement } from './expect.ts';
import { StackTarget } from './stack-target.ts';
import { STACK_STATEMENTS } from './stacks.ts';
import { STATEMENTS } from './statements.ts';
import { type EngineOptions, engineTarget, labTarget } from './target.ts';

const HELP = `npm run conformance: documented behaviour of Docker Swarm, checked with the docker CLI

Runs the statements on a lab, and on a Docker Swarm for comparison if --docker-host is given. The statements of the
classic Swarm (S1), of an engine's life and of other clients run on labs with Docker engines, if dockerd is installed.

  --only LIST        ids of statements, for example S3-11,S0-04
  --json FILE        write the results as JSON
  --docker-host LIST URLs of three Docker engines that are in no swarm
  --address LIST     their addresses
  --namespace LIST   their network namespaces, if they run on this machine
  --image LIST       two images with busybox, present on all engines (default: busybox:1,busybox:2)
  --no-lab           skip the lab
  --no-classic       skip the classic Swarm
  --only-classic     run only the classic Swarm
  --no-engine        skip the engine's life and other clients
  --only-engine      run only these
  --newer-dockerd FILE  dockerd 28.3 or newer, to which the installed one is upgraded

Exit code 1: Shoal differs from a statement; 2: wrong arguments or a missing tool.
`;

/** The result of a statement that holds. */
const HOLDS = 'as said';

const listOf = (text: string) => text.split(',').filter((one) => one !== '');

function readFlags() {
  const values = readOptions(HELP, {
    only: { type: 'string' },
    json: { type: 'string' },
    'docker-host': { type: 'string' },
    address: { type: 'string', default: '' },
    namespace: { type: 'string', default: '' },
    image: { type: 'string', default: 'busybox:1,busybox:2' },
    'no-lab': { type: 'boolean', default: false },
    'no-classic': { type: 'boolean', default: false },
    'only-classic': { type: 'boolean', default: false },
    'no-engine': { type: 'boolean', default: false },
    'only-engine': { type: 'boolean', default: false },
    'newer-dockerd': { type: 'string' },
  });
  const hosts = listOf(values['docker-host'] ?? '');
  const addresses = listOf(values.address);
  const [image, newImage] = listOf(values.image);
  if (image === undefined || newImage === undefined) refuse('--image takes two images');
  if (values['docker-host'] !== undefined && (hosts.length !== 3 || addresses.length !== 3))
    refuse('--docker-host and --address take three engines each');
  const engines: EngineOptions = {
    hosts,
    addresses,
    namespaces: listOf(values.namespace),
    images: [image, newImage],
  };
  const only = values.only === undefined ? undefined : new Set(listOf(values.only));
  const all = [
    ...STATEMENTS,
    ...STACK_STATEMENTS,
    ...CLASSIC_STATEMENTS,
    ...engineStatements(undefined),
  ].map(({ id }) => id);
  const unknown = [...(only ?? [])].find((id) => !all.includes(id));
  if (unknown !== undefined) refuse(`--only takes ${all.join(', ')}, not '${unknown}'`);
  return { ...values, only, engines: hosts.length > 0 ? engines : undefined };
}

interface Target {
  readonly name: string;
  end(): Promise<void>;
}

interface Column {
  readonly name: string;
  readonly results: ReadonlyMap<string, string>;
}

/** Runs all statements in order, also after a difference. */
async function runAll<Tested extends Target, State extends object>(
  target: Tested,
  statements: readonly Statement<Tested, State>[],
  isEnding: () => boolean,
): Promise<ReadonlyMap<string, string>> {
  const results = new Map<string, string>();
  const state = {} as State;
  for (const { id, says, run } of statements) {
    if (isEnding()) break;
    const startMs = Date.now();
    let result = HOLDS;
    try {
      await run(target, state);
    } catch (error) {
      result = error instanceof Difference ? error.message : `broken: ${(error as Error).stack}`;
    }
    results.set(id, result);
    const seconds = ((Date.now() - startMs) / 1000).toFixed(1);
    progress(`${target.name} ${id} (${seconds} s) ${says}: ${result}`);
  }
  return results;
}

/** Opens a target, runs the statements, and closes it, also after a signal. */
async function runOn<Tested extends Target, State extends object>(
  open: () => Promise<Tested>,
  statements: readonly Statement<Tested, State>[],
): Promise<Column> {
  const target = await open();
  let ending: Promise<void> | undefined;
  const onSignal = () => {
    ending ??= target.end().finally(() => process.exit(130));
  };
  process.once('SIGINT', onSignal);
  process.once('SIGTERM', onSignal);
  try {
    return {
      name: target.name,
      results: await runAll(target, statements, () => ending !== undefined),
    };
  } finally {
    process.off('SIGINT', onSignal);
    process.off('SIGTERM', onSignal);
    await (ending ?? target.end());
  }
}

function printTable(
  statements: readonly { readonly id: string; readonly says: string }[],
  columns: readonly Column[],
): void {
  const names = columns.map(({ name }) => name).join(' | ');
  const lines = [`| statement | says | ${names} |`, `|---|---|${'---|'.repeat(columns.length)}`];
  for (const { id, says } of statements)
    lines.push(
      `| ${id} | ${says} | ${columns.map(({ results }) => results.get(id)).join(' | ')} |`,
    );
  process.stdout.write(`\n${lines.join('\n')}\n`);
}

/** Runs statements that need dockerd, and names the skipped ones. @param isRequired Exit if none can run. */
async function runWithEngines<
  Tested extends Target & { start(): Promise<void> },
  State extends object,
>(
  Kind: new () => Tested,
  selected: readonly Statement<Tested, State>[],
  isRequired: boolean,
): Promise<Column[]> {
  const missing = whyMissing(ENGINE_TOOLS);
  const statements = selected.filter(({ skip = missing }) => skip === undefined);
  for (const { id, skip = missing } of selected) {
    if (skip === undefined) continue;
    if (isRequired && statements.length === 0) refuse(skip);
    process.stdout.write(`${id} skipped: ${skip}\n`);
  }
  if (statements.length === 0) return [];
  const open = async () => {
    const target = new Kind();
    await target.start().catch(async (error) => {
      await target.end();
      throw error;
    });
    return target;
  };
  const column = await runOn(open, statements);
  printTable(statements, [column]);
  return [column];
}

async function main(): Promise<number> {
  const flags = readFlags();
  const isSelected = ({ id }: { readonly id: string }) => flags.only?.has(id) ?? true;
  const statements =
    flags['only-classic'] || flags['only-engine'] ? [] : STATEMENTS.filter(isSelected);
  const classic =
    flags['no-classic'] || flags['only-engine'] ? [] : CLASSIC_STATEMENTS.filter(isSelected);
  const hasEngine = !flags['no-engine'] && !flags['only-classic'] && !flags['no-lab'];
  const ofEngine = hasEngine ? engineStatements(flags['newer-dockerd']).filter(isSelected) : [];
  requireRoot();
  requireTools(['ip', 'nsenter', 'docker', 'curl']);
  const columns: Column[] = [];
  if (statements.length > 0) {
    if (!flags['no-lab']) columns.push(await runOn(labTarget, statements));
    const { engines } = flags;
    if (engines !== undefined)
      columns.push(await runOn(async () => engineTarget(engines), statements));
    if (columns.length > 0) printTable(statements, columns);
  }
  const stacks =
    flags['only-classic'] || flags['only-engine'] || flags['no-lab']
      ? []
      : STACK_STATEMENTS.filter(isSelected);
  if (stacks.length > 0) {
    const column = await runOn(() => StackTarget.open(), stacks);
    printTable(stacks, [column]);
    columns.push(column);
  }
  const isRequired = statements.length === 0;
  columns.push(
    ...(await runWithEngines(ClassicTarget, classic, isRequired)),
    ...(await runWithEngines(EngineTarget, ofEngine, isRequired)),
  );
  let differences = 0;
  for (const { name, results } of columns) {
    const same = [...results.values()].filter((result) => result === HOLDS).length;
    if (name === 'shoal') differences += results.size - same;
    process.stdout.write(`${name}: ${same} of ${results.size} ${HOLDS}\n`);
  }
  if (flags.json !== undefined) {
    const all = columns.map(({ name, results }) => ({
      name,
      results: Object.fromEntries(results),
    }));
    writeFileSync(flags.json, JSON.stringify(all, null, 2));
  }
  return differences === 0 ? 0 : 1;
}

process.exit(await main());
