import type { HostAnswer } from '../api/index.ts';
import type { ShoalCommand } from './command-tree.ts';
import { EXIT_FAILURE, EXIT_OK } from './error.ts';
import { createAgentClient, type SocketFlags } from './flags.ts';
import { formatTable, printJson } from './output.ts';

type HostFlags = SocketFlags<'all' | 'json'>;

/** @param showsAll Also lists the items of single tasks that are in place. */
export function formatHostFacts({ items, notes }: HostAnswer, showsAll: boolean): string {
  const shown = items.filter(
    (item) => showsAll || !item.isOfTask || item.state !== 'present' || item.repairs > 0,
  );
  const table = formatTable(
    ['FOR', 'KIND', 'NAME', 'REPAIRS', 'STATE'],
    shown.map(({ owner, kind, name, state, repairs, isContested, error }) => [
      owner,
      kind,
      name,
      String(repairs),
      [state, isContested && 'another program keeps undoing it', error].filter(Boolean).join(': '),
    ]),
  );
  const missing = items.filter(({ state }) => state !== 'present').length;
  const hidden = items.length - shown.length;
  const summary = `${missing} of ${items.length} items are missing.`;
  const more = hidden === 0 ? '' : ` --all also lists the ${hidden} that belong to single tasks.`;
  return [table, '', summary + more, ...notes].join('\n');
}

export function addHostCommands(program: ShoalCommand): void {
  program
    .command('host')
    .description('Inspect the network configuration that Shoal manages on this host')
    .command('show')
    .description("List Shoal's links, routes, rules and settings on this host, and what is missing")
    .option('--all', 'also list the links and filters of each task')
    .option('--json', 'print JSON')
    .notes('Exits with 1 if something is missing.')
    .examples('shoal host show', 'shoal host show --all --json')
    .agentAction(async (flags: HostFlags) => {
      const answer = await createAgentClient(flags).call('GET', '/shoal/v1/host');
      if (flags.json) printJson(answer);
      else console.log(formatHostFacts(answer, flags.all === true));
      return answer.items.some(({ state }) => state !== 'present') ? EXIT_FAILURE : EXIT_OK;
    });
}
