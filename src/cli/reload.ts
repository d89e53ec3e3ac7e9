import type { ShoalCommand } from './command-tree.ts';
import { EXIT_FAILURE, EXIT_OK } from './error.ts';
import { createAgentClient } from './flags.ts';

export function addReloadCommand(program: ShoalCommand): void {
  program
    .command('reload')
    .description("Apply the configuration file to this host's running agent")
    .examples('shoal reload')
    .agentAction(async (flags: { readonly socket?: string }) => {
      const result = await createAgentClient(flags).call('POST', '/shoal/v1/reload');
      const { applied, needRestart, errors } = result;
      console.log(`Applied: ${applied.join(', ') || 'no changes'}`);
      if (needRestart.length > 0)
        console.log(`Restart the agent to apply: ${needRestart.join(', ')}`);
      for (const error of errors) console.error(`shoal: ${error}`);
      return errors.length > 0 ? EXIT_FAILURE : EXIT_OK;
    });
}
