import { FULL_VERSION } from '../../base/io/build-info.ts';
import { untilAborted } from '../../base/io/until-aborted.ts';
import { printable, printableJson } from '../../base/printable.ts';
import { CliError, EXIT_FAILURE, EXIT_OK, exitCodeOf, usage } from '../../cli/error.ts';
import { createAgentClient } from '../../cli/flags.ts';
import { stopOnSignals } from '../../cli/foreground.ts';
import { checkWritable, printBeside, writeTextOutput } from '../../cli/output-file.ts';
import { askUser } from '../../cli/prompt.ts';
import { warn } from '../../cli/warn.ts';
import { formatNumber, pageHtml } from '../../health/page/index.ts';
import { BENCHES, type BenchName } from '../core/metrics.ts';
import { benchControl } from './control.ts';
import { evaluateExpectation, parseExpectations } from './expect.ts';
import { meshNotes } from './explain.ts';
import { benchMesh, meshFits } from './mesh.ts';
import { benchNames } from './names.ts';
import { chooseNodes } from './nodes.ts';
import { benchPorts } from './ports.ts';
import { Report } from './report.ts';
import { RESULT_FORMAT, type Result, readResult } from './result.ts';
import { BenchSession, benchFailure, Volume } from './session.ts';
import { type BenchFlags, readSettings } from './settings.ts';

const MEASURE = { mesh: benchMesh, ports: benchPorts, control: benchControl, names: benchNames };

/** Checks all arguments, measures, and reports; also what was measured before an interruption. @returns The exit code. */
export async function runSwarmBench(bench: BenchName, flags: BenchFlags): Promise<number> {
  const expectations = (flags.expect ?? []).flatMap((list) =>
    parseExpectations(list, BENCHES[bench]),
  );
  if (!flags.failover && expectations.some(({ metric }) => metric.name === 'failover'))
    throw usage('--expect: failover is measured only with --failover');
  if (flags.compare === undefined && expectations.some(({ reference }) => reference === 'earlier'))
    throw usage("--expect: 'of earlier' needs an earlier result: name its file with --compare");
  const earlier = flags.compare === undefined ? undefined : readResult(flags.compare, bench);
  const jsonPath = flags.json === true ? '-' : flags.json;
  for (const path of [jsonPath, flags.html]) if (typeof path === 'string') checkWritable(path);

  const { result, failure } = await measure(bench, flags);
  const verdicts = expectations.map((expectation) =>
    evaluateExpectation(expectation, result.rows, earlier?.rows),
  );
  const report = new Report(result, verdicts, earlier);
  const units = Object.fromEntries(BENCHES[bench].metrics.map(({ name, unit }) => [name, unit]));
  const json = printableJson({ ...result, units, verdicts });
  const isBrief = bench === 'mesh' && !flags.details;
  if (jsonPath === '-')
    for (const { text } of [...report.headlines(), ...report.notices()])
      console.error(printable(text));
  else printBeside([flags.html], isBrief ? report.brief() : report.text());
  if (typeof jsonPath === 'string') writeTextOutput(jsonPath, `${json}\n`);
  if (flags.html !== undefined) writeTextOutput(flags.html, pageHtml(report.page()));
  if (failure !== undefined) return exitCodeOf(failure);
  return report.notices().some(({ tone }) => tone === 'bad') ? EXIT_FAILURE : EXIT_OK;
}

async function measure(bench: BenchName, flags: BenchFlags) {
  const settings = readSettings(flags);
  const client = createAgentClient(flags);
  const listed = await client.call('GET', '/shoal/v1/nodes');
  const fits = (count: number) => bench !== 'mesh' || meshFits(count, settings);
  const { nodes, notes } = chooseNodes(bench, listed, settings.nodes, fits);
  // A run takes minutes, and its user may want other nodes.
  for (const note of notes) console.error(printable(note));
  const stop = stopOnSignals('SIGINT', 'SIGTERM');
  const volume: Volume = new Volume((bytes) => {
    session.progress('');
    return warnOfVolume(bytes, flags, stop);
  });
  const session = new BenchSession(client.socketPath, settings, volume, stop);
  const started = new Date();
  let failure: CliError | undefined;
  try {
    await session.open();
    await MEASURE[bench](session, nodes);
  } catch (error) {
    const cause: unknown = stop.signal.reason ?? error;
    const hasFigures = session.rows.some(({ values }) => Object.keys(values).length > 0);
    if (!hasFigures || !(cause instanceof CliError)) throw cause;
    failure = cause;
  } finally {
    session.progress('');
    if (!(await session.close()))
      notes.push(`${session.annotations.Name} will be removed when all its nodes are back.`);
  }
  if (bench === 'mesh') notes.push(...meshNotes(session.rows));
  const result: Result = {
    format: RESULT_FORMAT,
    bench,
    version: FULL_VERSION,
    startedAt: started.toISOString().replace(/\.\d+/, ''),
    tookMs: Date.now() - started.getTime(),
    settings,
    drivers: Object.fromEntries(session.drivers),
    rows: session.rows,
    notes,
    stoppedBy: failure?.message,
  };
  return { result, failure };
}

async function warnOfVolume(bytes: number, { yes }: BenchFlags, stop: AbortController) {
  warn(
    `this run will send about ${formatNumber(Math.round(bytes / 1e9))} GB; --bandwidth limits it`,
    'traffic_volume',
  );
  if (yes || !process.stdin.isTTY || !process.stderr.isTTY) return;
  const answer = await untilAborted(askUser('Continue? [y/N] '), stop.signal);
  if (!/^y(es)?$/i.test(answer))
    stop.abort(benchFailure('the amount of traffic was not confirmed'));
  stop.signal.throwIfAborted();
}
