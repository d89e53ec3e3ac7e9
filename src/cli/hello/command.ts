import type { ShoalCommand } from '../command-tree.ts';
import { HELLO_PORT, serveHello } from './responder.ts';

export function addHelloCommand(program: ShoalCommand): void {
  program
    .command('hello')
    .description(
      "Run a demo HTTP server that responds with the task, the node and the client's address",
    )
    .argument('[port]', 'port to listen on', `${HELLO_PORT}`)
    .notes(
      "As the command of a task of the image 'host', it runs on every node and as any user, wherever Shoal is installed.\nThe variable GREETING replaces the word Hello.",
    )
    .examples(
      'shoal service create --name hi --replicas 3 -p 8080:8080 host shoal hello',
      'shoal run --network mesh --name web -- shoal hello 80',
    )
    .action((port: string) => serveHello([port]));
}
