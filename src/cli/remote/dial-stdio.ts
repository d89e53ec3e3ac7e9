import { SOCKET_DEFAULT } from '../client/address.ts';
import type { ShoalCommand } from '../command-tree.ts';
import { usage } from '../error.ts';

export function addDialStdioCommand(program: ShoalCommand): void {
  program
    .command('dial-stdio')
    .description("Connect standard input and output to this host's agent, for ssh://")
    .option('--socket <path>', 'unix socket of the agent', SOCKET_DEFAULT)
    .option('--credential <id>', 'restrict the client to the permissions of this credential')
    .notes(
      'The shoal command of another host runs this one, and so does the line that `shoal access ssh-key` prints.',
    )
    .examples('shoal -H ssh://root@node1 status')
    .action(async ({ socket, credential }: { socket: string; credential?: string }) => {
      if (process.stdin.isTTY)
        throw usage(
          "this command is for internal use: run 'shoal -H ssh://USER@HOST status' instead",
        );
      const { serveSshSession } = await import('./ssh-session.ts');
      await serveSshSession(socket, credential);
    });
}
