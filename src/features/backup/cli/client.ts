import { printable } from '../../../base/printable.ts';
import type { AgentClient } from '../../../cli/client/agent-client.ts';
import { refusedWith } from '../../../cli/error.ts';
import { readOutcome } from '../../../model/operation-outcome.ts';
import type { BackupStatus } from '../core/status.ts';

declare module '../../../cli/client/routes.ts' {
  interface ShoalAnswers {
    'GET backup': BackupStatus;
    'POST backup/run': { readonly after: number };
  }
}

/** Calls a `longOperation` route. */
export async function operate<Result>(
  client: AgentClient,
  path: string,
  body: object = {},
): Promise<Result> {
  const { result, error } = readOutcome<Result>(await client.call('POST', path, body));
  if (result !== undefined) return result;
  throw refusedWith(
    409,
    printable(error ?? 'the connection to the agent was lost: repeat the command'),
  );
}
