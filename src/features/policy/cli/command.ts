import { printable } from '../../../base/printable.ts';
import { refusalStatus } from '../../../cli/client/agent-client.ts';
import type { ShoalCommand } from '../../../cli/command-tree.ts';
import { EXIT_FAILURE, EXIT_OK, usage } from '../../../cli/error.ts';
import { createAgentClient, type SocketFlags } from '../../../cli/flags.ts';
import { printJson } from '../../../cli/output.ts';
import type { CheckAnswer } from '../index.ts';
import { addSuggestCommand } from './suggest.ts';

declare module '../../../cli/client/routes.ts' {
  interface ShoalAnswers {
    'GET policy/check': CheckAnswer;
  }
}

export function formatCheck({ source, destination, ports, rulings }: CheckAnswer): string {
  const show = (key: string) => key.replace(/^service:/, '');
  const lines = rulings.flatMap(({ verdict, network, reason, remedy }) => [
    `${verdict}: ${show(source)} to ${show(destination)} ${ports}${network ? ` on network ${network}` : ''}`,
    `  ${reason}`,
    ...(remedy === undefined ? [] : [`  to allow it, ${remedy}`]),
  ]);
  return lines.map(printable).join('\n');
}

/** A script must be able to tell a mistyped name from a denial, so it exits with 2. */
function asUsage(error: Error): never {
  throw refusalStatus(error) === 400 ? usage(error.message) : error;
}

function addCheckCommand(policy: ShoalCommand): void {
  policy
    .command('check')
    .description('Check whether a flow is allowed, and which rule decides')
    .argument('<source>', 'a service, or container:NAME')
    .argument('<destination>', 'a service, container:NAME, an outside address or host, with :PORT')
    .option('--json', 'print JSON')
    .notes('No packet is sent. Exits with 1 if the flow is blocked on every network.')
    .examples(
      'shoal policy check shop_web shop_db:5432',
      'shoal policy check container:debug dns:53/udp',
      'shoal policy check shop_api 192.0.2.7:443',
    )
    .agentAction(async (from: string, to: string, flags: SocketFlags<'json'>) => {
      const path = `/shoal/v1/policy/check?${new URLSearchParams({ from, to })}` as const;
      const answer = await createAgentClient(flags).call('GET', path).catch(asUsage);
      if (flags.json) printJson(answer);
      else console.log(formatCheck(answer));
      const passes = answer.rulings.some(({ verdict }) => ['allowed', 'audited'].includes(verdict));
      return passes ? EXIT_OK : EXIT_FAILURE;
    });
}

export function addPolicyCommands(program: ShoalCommand): void {
  const policy = program.command('policy').description('Check and suggest network policy rules');
  addCheckCommand(policy);
  addSuggestCommand(policy);
}
