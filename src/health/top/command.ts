import { setTimeout as delay } from 'node:timers/promises';
import { Argument, type Command, Option } from 'commander';
import type { PortItem } from '../../api/index.ts';
import type { ShoalCommand } from '../../cli/command-tree.ts';
import { assertComplete, CliError, EXIT_OK, refusedWith } from '../../cli/error.ts';
import { createAgentClient, parseDurationFlag, type SocketFlags } from '../../cli/flags.ts';
import { formatTable, printJson } from '../../cli/output.ts';
import { FullScreen } from '../../cli/terminal/full-screen.ts';
import { paint } from '../../cli/terminal/lines.ts';
import { canPage, describeTerminal } from '../../cli/terminal/streams.ts';
import { computeLoad, type Load, listMissing, type TopSample, takeSample } from './load.ts';
import {
  layOutLoad,
  layOutSummary,
  SORT_NAMES,
  type Sort,
  TABLES,
  type TopTableName,
  TopView,
} from './view.ts';

interface TopFlags extends SocketFlags<'once' | 'json'> {
  readonly interval: string;
  readonly sort: Sort;
}

const OVERVIEW_MS_MAX = 15_000;
/** A slow node delays the whole view by this time at most. */
const NODE_MS_MAX = 3000;

/** A rate needs two samples, so this takes one interval. */
async function printOnce(
  next: () => Promise<TopSample>,
  first: TopSample,
  table: TopTableName | undefined,
  flags: TopFlags,
): Promise<void> {
  const sample = await next();
  const load = computeLoad(sample, first.overview);
  if (flags.json) printJson(table === undefined ? load : load[table]);
  else printTables(sample, load, table, flags.sort);
  assertComplete(listMissing(sample));
}

function printTables(
  { overview }: TopSample,
  load: Load,
  table: TopTableName | undefined,
  sort: Sort,
): void {
  const terminal = describeTerminal();
  const layOut = (name: TopTableName) =>
    layOutLoad(load, name, { sort, isReversed: false }, terminal.columns);
  const wanted: readonly TopTableName[] =
    table === undefined ? TABLES : table === 'services' ? [table, 'requests'] : [table];
  const lines = [
    ...(table === undefined ? [layOutSummary(overview, load)] : []),
    ...wanted
      .filter((name) => name !== 'requests' || name === table || load.requests.length > 0)
      .map(layOut),
  ].flatMap((part, at) => (at === 0 ? part : [[], ...part]));
  console.log(lines.map((line) => paint(line, terminal)).join('\n'));
}

async function showLive(
  next: () => Promise<TopSample>,
  first: TopSample,
  table: TopTableName,
  sort: Sort,
): Promise<number> {
  const view = new TopView(table, sort, first.overview, computeLoad(first, undefined));
  const screen = new FullScreen(view);
  let isOpen = true;
  const follow = async () => {
    for (let before = first; isOpen; screen.draw()) {
      try {
        const sample = await next();
        view.show(sample.overview, computeLoad(sample, before.overview));
        before = sample;
      } catch (error) {
        if (!(error instanceof CliError)) throw error;
        view.showError(error.message);
      }
    }
    return EXIT_OK;
  };
  try {
    return await Promise.race([screen.ended, follow()]);
  } finally {
    isOpen = false;
    screen.close();
  }
}

async function top(table: TopTableName | undefined, flags: TopFlags): Promise<number> {
  const intervalMs = parseDurationFlag('--interval', flags.interval, '1s', '1h');
  const take = () =>
    takeSample(createAgentClient(flags, OVERVIEW_MS_MAX), createAgentClient(flags, NODE_MS_MAX));
  const next = () => delay(intervalMs).then(take);
  const first = await take();
  const { state, problems } = first.overview;
  if (state !== 'active') {
    const { summary = `this node is ${state}`, remedy = "see 'shoal status'" } = problems[0] ?? {};
    throw refusedWith(503, `${summary}: ${remedy}`);
  }
  if (canPage() && !flags.once && !flags.json)
    return showLive(next, first, table ?? 'services', flags.sort);
  await printOnce(next, first, table, flags);
  return EXIT_OK;
}

function formatPorts(ports: readonly PortItem[]): string {
  return formatTable(
    [
      'SERVICE',
      'PORT',
      'TOTAL',
      'OPEN',
      'REFUSED',
      'CONNECTS',
      'FAILED',
      'READY TASKS',
      'OPEN AT',
      'PATH',
    ],
    ports.map((port) => [
      port.serviceName,
      port.port,
      String(port.newFlows),
      String(port.openFlows),
      String(Object.values(port.refused).reduce((sum, count) => sum + count, 0)),
      String(port.connects),
      String(port.failedConnects),
      String(port.readyTasks),
      port.openAt.map((address) => (address === '::' ? '*' : address)).join(',') || '-',
      [port.path ?? '-', port.pathReason].filter(Boolean).join(': '),
    ]),
  );
}

/** Without flags of its own the command lists ports. */
async function topServices(own: Partial<TopFlags>, command: Command): Promise<void> {
  const flags = { ...command.optsWithGlobals<TopFlags>(), ...own };
  if (own.once) return void (await top('services', flags));
  const ports = await createAgentClient(flags).call('GET', '/shoal/v1/ports');
  if (flags.json) printJson(ports);
  else console.log(formatPorts(ports));
}

const sortOption = () =>
  new Option('--sort <column>', 'sort order of the rows').choices(SORT_NAMES);
const intervalOption = () => new Option('--interval <duration>', 'time between samples');

export function addTopCommand(program: ShoalCommand): void {
  program
    .command('top')
    .description('Watch the load of services, tasks and nodes, and HTTP requests')
    .addArgument(
      new Argument('[table]', "begin with this table; 'services' is the command below").choices(
        TABLES,
      ),
    )
    .addOption(intervalOption().default('2s'))
    .addOption(sortOption().default('cpu'))
    .option('--once', 'print one sample and exit (the default when piped)')
    .option('--json', 'print one sample as JSON')
    .notes(`Keys: 1 to 4 or Tab switch the table; c, m, f, e, b and n sort it, r reverses it; q quits.
Flows are those of published ports, not those to VIPs.
The CPU of a task is in % of a core, that of a node in % of all.`)
    .examples(
      'shoal top',
      'shoal top tasks --sort memory',
      'shoal top requests --once',
      'shoal top services',
    )
    .agentAction(top)
    .command('services')
    .description("List this node's published ports with their totals and addresses")
    .option('--once', 'print one sample of the load and requests of all services instead')
    .addOption(intervalOption().implies({ once: true }))
    .addOption(sortOption().implies({ once: true }))
    .option('--json', 'print JSON')
    .examples('shoal top services', 'shoal top services --once')
    .agentAction(topServices);
}
