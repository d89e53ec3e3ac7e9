import type { Command } from 'commander';
import { SwarmApi } from '../../cli/client/swarm-api.ts';
import { resolveCommand, SOCKET_FLAG } from '../../cli/command-tree.ts';
import { specError } from '../../cli/error.ts';
import { createAgentClient, type SocketFlags } from '../../cli/flags.ts';
import { allComplete, lastError } from '../../cli/stack/progress.ts';
import { poll, waitingFor } from '../../cli/stack/wait.ts';

async function run(name: string, flags: SocketFlags<'detach' | 'quiet'>): Promise<void> {
  const client = createAgentClient(flags);
  const api = new SwarmApi(client);
  const { ID } = await api.service(name);
  const started = await client.call('POST', `/shoal/v1/services/${ID}/run`);
  const { iteration } = started;
  console.log(name);
  if (flags.detach) return;
  await poll(waitingFor(Infinity, flags.quiet), async () => {
    // The service is read first, so that the tasks of a run that has ended are final.
    const service = await api.service(ID);
    const { JobIteration, Schedule } = service.JobStatus ?? {};
    const tasks = (await api.tasks({ service: [ID] })).filter(
      (task) => task.JobIteration?.Index === iteration && task.DesiredState !== 'remove',
    );
    const isLatest = JobIteration?.Index === iteration;
    if (isLatest && Schedule?.Running) return { text: `${name}: running${lastError(tasks)}` };
    // A run that has waited may have ended too, and the service's count is then about that one.
    const isComplete = isLatest ? Schedule?.FailedRuns === 0 : allComplete(service, tasks);
    if (isComplete) return { text: `${name}: complete`, result: true };
    throw specError(
      '',
      `the run of ${name} failed${lastError(tasks)}: see 'shoal service logs ${name}'`,
    );
  });
}

export function addJobRunCommand(program: Command): void {
  resolveCommand(program, ['service'])
    .command.command('run')
    .argument('<service>')
    .description('Run a scheduled job now')
    .option('-d, --detach', 'do not wait for the end of the run')
    .option('-q, --quiet', 'suppress progress output')
    .option(...SOCKET_FLAG)
    .addHelpText('after', '\nExamples:\n  shoal service run backup')
    .action(run);
}
