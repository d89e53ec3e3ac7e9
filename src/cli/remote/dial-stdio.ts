import type { Command } from 'commander';
import { SOCKET_DEFAULT } from '../client/address.js';
import { explainUnreachable, OVER_SSH } from '../client/unreachable.js';
import { usage } from '../error.js';

/** Declares `shoal dial-stdio`. */
export function addDialStdioCommand(program: Command): void {
  program
    .command('dial-stdio')
    .description("Connect standard input and output to this host's agent, for ssh://")
    .option('--socket <path>', 'unix socket of the agent', SOCKET_DEFAULT)
    .addHelpText(
      'after',
      '\nThe shoal command of another host runs this one.\n\nExamples:\n  shoal -H ssh://root@node1 status',
    )
    .action(async ({ socket }: { readonly socket: string }) => {
      if (process.stdin.isTTY)
        throw usage("this command is for programs: run 'shoal -H ssh://USER@HOST status' instead");
      const { serveTunnel } = await import('../client/tunnel.js');
      const explain = (error: Error) => explainUnreachable(socket, error, undefined, OVER_SSH);
      await serveTunnel(process.stdin, process.stdout, socket, explain);
    });
}
